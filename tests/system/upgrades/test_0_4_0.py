"""Requests that release 0.4.0 opened, each with one of two votes, are finished by the current code."""

from __future__ import annotations

import hashlib

import pytest
from tests.system.browser import Browser
from tests.system.pages import log_in
from tests.system.restored import database, store_draft
from tests.system.table_steps import arrive
from tests.upgrade_fixtures.v0_3_0.record import approve
from tests.upgrade_fixtures.v0_4_0.record import TASK_IDS, build_stack

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory):
    """Airflow with the current code on the recorded database."""
    folder = tmp_path_factory.mktemp("upgrade")
    with database("0.4.0", folder) as url, build_stack(folder, url) as stack:
        stack.wait_dag("results")
        stack.unpause_all()
        yield stack


def test_file_in_parts_is_downloaded(upgraded):
    """It was stored in two XComs."""
    content = hashlib.shake_256(b"scan").digest(80_000)
    path = f"/handoff/v1/dags/results/runs/open/requests/frame/files/{hashlib.sha256(content).hexdigest()}"
    assert upgraded.client("grace").get(path).content == content


@pytest.mark.needs("chromium", "chromedriver")
def test_draft_is_restored(upgraded):
    """Grace had corrected a cell, excluded a row, and included the row that Ada had excluded."""
    with Browser() as browser:
        log_in(browser, upgraded, "grace")
        store_draft(browser, "v0_4_0")
        browser.open(f"{upgraded.url}/handoff/answer?dag_id=results&run_id=open&task_id=frame")
        arrive(browser, "Your unsent changes were restored")
        form = browser.run("return Object.fromEntries(new FormData(document.forms.answer))")
    assert form["c-1-1"] == "1,234.5"
    assert [name for name in form if name.startswith("x-")] == ["x-0"]


@pytest.mark.parametrize(("task_id", "attempts"), list(zip(TASK_IDS, (1, 2), strict=True)))
def test_first_vote_and_its_corrections_count(upgraded, task_id, attempts):
    """A retry computes the same digest, so it recovers both votes."""
    approve(upgraded, task_id, "grace")
    upgraded.wait_tasks("results", "open", {f"load_{task_id}": "success"}, timeout=300)
    assert upgraded.xcom("results", "open", f"load_{task_id}").splitlines() == [
        ",meter,day,kwh,price",
        "0,M-1,2027-01-04,9.5,0.31",
        "1,M-1,2027-01-05,,0.30",
    ]
    assert upgraded.task_instance("results", "open", task_id)["try_number"] == attempts
