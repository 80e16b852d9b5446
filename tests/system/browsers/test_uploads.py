"""Users answer with files in Chromium, with a directory and with S3 as the store: ``make s3``."""

from __future__ import annotations

import contextlib
from pathlib import Path
from types import SimpleNamespace

import pytest
from dev.s3 import start_airflow, start_s3_server
from dev.stack import ROOT, Stack
from tests.system.browser import PROGRAMS, Browser, press
from tests.system.commands import handoff
from tests.system.keys import LINK_KEY
from tests.system.pages import keep, link_of, log_in, page_of

from airflow_handoff.hitl.files import MB
from airflow_handoff.hitl.question import Respondent

pytestmark = [pytest.mark.full, pytest.mark.needs("postgresql", *PROGRAMS["chromium"])]
ROWS = "sku,price\nA-100,12.50\nB-200,7.25\n"
SCAN = ROOT / "example_dags/scans/INV-7718.png"
DROP = """
  const dataTransfer = new DataTransfer();
  dataTransfer.items.add(new File([arguments[1]], arguments[0]));
  document.querySelector('.upload').dispatchEvent(new DragEvent('drop', {dataTransfer, bubbles: true}))"""


@pytest.fixture(scope="module", params=["file", "s3"])
def airflow(request, airflow_version, tmp_path_factory):
    """An Airflow with PostgreSQL."""
    folders = [ROOT / "example_dags", Path(__file__).parents[1] / "dags"]
    files = ["corrected_rows.py", "uploads.py"]
    env = {"AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY}
    with contextlib.ExitStack() as services:
        if request.param == "s3":
            s3 = services.enter_context(start_s3_server())
            yield services.enter_context(start_airflow(airflow_version, s3, folders, files, env))
        else:
            env["AIRFLOW__HANDOFF__FILES_PATH"] = f"file://{tmp_path_factory.mktemp('store')}"
            stack = Stack(airflow_version, folders, database="postgresql", env=env, dag_files=files)
            yield services.enter_context(stack)


@pytest.fixture
def browser():
    """A new Chromium."""
    with Browser() as running:
        yield running


def start_run(airflow, dag_id, task_id):
    """Return a run whose task is waiting."""
    run = SimpleNamespace(stack=airflow, dag_id=dag_id, run_id=airflow.trigger(dag_id))
    wait_for_request(run, task_id)
    return run


def wait_for_request(run, task_id):
    """Wait until a task has suspended."""
    run.stack.wait_tasks(run.dag_id, run.run_id, {task_id: run.stack.suspended_state}, timeout=300)


def wait_for_text(browser, text):
    """Wait until the page shows a text."""
    browser.until(text, lambda: text in browser.text())


def test_users_answer_with_files(airflow, browser, tmp_path):
    """This is one test, because each further one would start every Airflow again."""
    load_corrected_rows(airflow, browser, tmp_path)
    replace_a_photo(airflow, browser, tmp_path)


def load_corrected_rows(airflow, browser, tmp_path):
    """The example: a dropped file has the wrong header, and a second user approves the next one."""
    run = start_run(airflow, "corrected_rows", "upload")
    log_in(browser, airflow, "alice")
    browser.open(page_of(run, "upload"))
    wait_for_text(browser, ".csv, up to 1.0 MB")
    keep(browser, "upload-empty")
    browser.find("#field-1").send_keys("A typo")
    browser.run(DROP, "prices.xlsx", "PK")
    wait_for_text(browser, "takes only CSV files")
    keep(browser, "upload-refused")
    browser.run(DROP, "wrong.csv", "id,price\n")
    wait_for_text(browser, "wrong.csv is ready")
    press(browser, "Send")
    wait_for_text(browser, "the first line must be sku,price")
    keep(browser, "upload-asked-again")
    (tmp_path / "prices.csv").write_text(ROWS)
    browser.find("#field-0").send_keys(str(tmp_path / "prices.csv"))
    wait_for_text(browser, "prices.csv is ready")
    press(browser, "Send")
    wait_for_request(run, "review")

    log_in(browser, airflow, "bob")
    browser.open(page_of(run, "review"))
    wait_for_text(browser, "B-200,7.25")
    assert "A typo" in browser.text()
    keep(browser, "upload-review")
    press(browser, "Approve")
    assert airflow.wait_run("corrected_rows", run.run_id, timeout=300) == "success"
    assert airflow.xcom("corrected_rows", run.run_id, "load") == "Loaded 2 rows from prices.csv"


def replace_a_photo(airflow, browser, tmp_path):
    """A large photo from a link is replaced without JavaScript, and its first user approves in the CLI."""
    run = start_run(airflow, "damage_claim", "review")
    photo = tmp_path / "IMG_0042.png"
    photo.write_bytes(SCAN.read_bytes().ljust(24 * MB, b"\0"))
    browser.open(link_of(run, "review", user=Respondent(id="admin", name="admin")))
    wait_for_text(browser, "or drop a file here")
    browser.driver.set_network_conditions(latency=0, download_throughput=-1, upload_throughput=3 * MB)
    browser.find("#field-1").send_keys(str(photo))
    browser.until("progress", lambda: browser.find(".upload progress").get_property("value") > MB)
    keep(browser, "upload-progress")
    wait_for_text(browser, "IMG_0042.png is ready")
    press(browser, "Approve")
    wait_for_text(browser, "Check your changes")
    keep(browser, "upload-summary")
    press(browser, "Approve")
    wait_for_text(browser, "Answer saved")

    log_in(browser, airflow, "bob")
    browser.scripts(run=False)
    browser.open(page_of(run, "review"))
    browser.until("photo", lambda: browser.find(".pane img").get_property("naturalWidth"))
    keep(browser, "upload-no-script")
    browser.find("#field-1").send_keys(str(SCAN))
    press(browser, "Approve")
    wait_for_text(browser, "Your changes cancel the approval of admin")
    press(browser, "Approve")
    wait_for_text(browser, "Answer saved")

    log_in(browser, airflow, "admin")
    browser.scripts(run=True)
    browser.open(page_of(run, "review"))
    wait_for_text(browser, "Replaced: IMG_0042.png")
    keep(browser, "upload-replaced")
    result = handoff(airflow, "approve", f"damage_claim/{run.run_id}/review", "--set", f"photo=@{SCAN}")
    assert result.returncode == 0, result.stderr
    assert airflow.wait_run("damage_claim", run.run_id, timeout=300) == "success"
    assert airflow.xcom("damage_claim", run.run_id, "pay") == ["Dented", SCAN.stat().st_size]
