"""Attachments in S3, with the Amazon provider: ``make s3``. The model tests use a directory."""

from __future__ import annotations

import hashlib
import html
import json
import re
import subprocess
import zipfile
from pathlib import Path
from random import Random
from types import SimpleNamespace

import httpx
import pytest
from dev.s3 import start_airflow, start_s3_server
from tests.system.commands import handoff
from tests.system.keys import LINK_KEY
from tests.system.pages import form_of, link_of, page_of

pytestmark = [pytest.mark.full, pytest.mark.needs("postgresql")]
PHOTO = b"\xff\xd8\xff" + Random(1).randbytes(6_500_000)
SHA256 = hashlib.sha256(PHOTO).hexdigest()


@pytest.fixture(scope="module")
def s3():
    """The S3 server. Its bucket keeps every version of an object."""
    with start_s3_server() as server:
        versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        server.client.put("?versioning", content=versioning).raise_for_status()
        yield server


@pytest.fixture(scope="module")
def airflow(s3, airflow_version):
    """An Airflow with the default timeout for the calls of workers."""
    env = {"AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY, "AIRFLOW__WORKERS__EXECUTION_API_TIMEOUT": "5"}
    dags = Path(__file__).parents[1] / "dags"
    with start_airflow(airflow_version, s3, dags, ["s3.py", "s3_doctor.py"], env) as stack:
        yield stack


def start_review(airflow):
    """Return a run whose request is pending."""
    run_id = airflow.trigger("photo")
    airflow.wait_tasks("photo", run_id, {"review": airflow.suspended_state}, timeout=300)
    api = f"/handoff/v1/dags/photo/runs/{run_id}/requests/review"
    key = f"handoff/dag_id=photo/run_id={run_id}/{SHA256}"
    return SimpleNamespace(stack=airflow, dag_id="photo", run_id=run_id, api=api, key=key)


def download(run):
    """Request the photo."""
    return run.stack.client("alice").get(f"{run.api}/files/{SHA256}")


def test_a_photo_is_approved_through_a_link_and_outlives_its_run(airflow, s3, tmp_path):
    """It is then in the record and in a backup, until its object is erased."""
    run = start_review(airflow)
    assert s3.client.get(run.key).content == PHOTO
    with httpx.Client(base_url=airflow.url, trust_env=False, timeout=120) as anonymous:
        page = anonymous.get(link_of(run, "review"))
        assert anonymous.get(html.unescape(re.search('<img src="([^"]+)', page.text)[1])).content == PHOTO
        anonymous.post("/handoff/link", data=form_of(page) | {"option": "Approve"}).raise_for_status()
    assert airflow.wait_run("photo", run.run_id, timeout=300) == "success"

    airflow.client().delete(f"/api/v2/dags/photo/dagRuns/{run.run_id}").raise_for_status()
    assert f"files/{SHA256}" in airflow.client("alice").get(page_of(run, "review")).text
    assert download(run).content == PHOTO
    assert handoff(airflow, "backup", str(tmp_path / "backup.zip")).returncode == 0
    with zipfile.ZipFile(tmp_path / "backup.zip") as archive:
        assert archive.read(f"files/{SHA256}") == PHOTO
        assert archive.read(f"files/{hashlib.sha256(b'').hexdigest()}") == b""
    s3.client.delete(run.key).raise_for_status()
    assert download(run).status_code == 404


def test_an_outage_loses_nothing_and_allows_a_rejection(airflow, s3, tmp_path):
    """The store accepts connections, and never answers."""
    run = start_review(airflow)
    with s3.freeze():
        page = airflow.client("alice").get(page_of(run, "review"))
        assert (page.status_code, "Try again later" in page.text) == (200, True)
        assert airflow.answer("photo", run.run_id, "review", "Approve").status_code == 503
        assert handoff(airflow, "backup", str(tmp_path / "backup.zip")).returncode != 0
        assert not list(tmp_path.iterdir())
        assert airflow.answer("photo", run.run_id, "review", "Reject").status_code == 200
        airflow.wait_run("photo", run.run_id)
    assert download(run).content == PHOTO


def test_a_clear_writes_only_an_object_that_was_changed(airflow, s3):
    """S3 refuses every range of an empty object, which must not look like an outage."""
    run = start_review(airflow)
    s3.client.put(run.key, content=b"").raise_for_status()
    assert download(run).status_code == 404
    airflow.clear("photo", run.run_id, ["review"])
    airflow.until("the repaired photo", lambda: download(run).status_code == 200 or None, timeout=300)
    airflow.wait_tasks("photo", run.run_id, {"review": airflow.suspended_state}, timeout=300)
    versions = s3.client.get("", params={"versions": "", "prefix": run.key.removesuffix(SHA256)}).text
    assert versions.count("<Version>") == 4  # Three of the photo, and one of the empty file.


def test_the_doctor_uses_the_connection_in_the_database(airflow):
    """As a command, and in its Dag."""
    command = [str(airflow.venv / "bin/handoff"), "doctor", "--all", "--json"]
    output = subprocess.run(command, env=airflow.env, capture_output=True, text=True, check=False).stdout
    findings = json.loads(output)["findings"]
    assert [one["level"] for one in findings if one["check"] == "files-path"] == ["ok"], output
    run_id = airflow.trigger("s3_doctor")
    airflow.wait_run("s3_doctor", run_id, timeout=300)
    log = airflow.task_log("s3_doctor", run_id, "check_worker")
    assert "can be written, read and deleted" in log
    assert airflow.run("s3_doctor", run_id)["state"] == "success", log
