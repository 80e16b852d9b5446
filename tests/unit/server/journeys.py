"""Take a result from its task through the pages to the backup, without a scheduler or an execution API.

The task runs in ``dev/harness.py``. What it stores is written to the database with ``dev/rows.py``.
"""

from __future__ import annotations

import csv
import io
import json
import zipfile
from functools import cached_property
from types import SimpleNamespace
from unittest import mock

import httpx
from click.testing import CliRunner
from dev import rows
from dev.harness import build_event
from starlette.testclient import TestClient
from tests.model.reviews import Page
from tests.unit.results.approvals import Approval
from tests.unit.server.conftest import ROOT_PATH
from tests.unit.spreadsheets import read_sheets

from airflow_handoff._schema.keys import XCom
from airflow_handoff._store import records
from airflow_handoff.client import backup
from airflow_handoff.client.client import HandoffClient
from airflow_handoff.notifications import content
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.audit import recording


class Server:
    """The API server, as an administrator uses it.

    :param folder: Where backups are saved.
    """

    def __init__(self, api, folder):
        self._api = api
        self._client = TestClient(api.app, base_url="http://airflow.example", follow_redirects=False)
        self._backup = folder / "backup.zip"

    def call(self, user, method, path, headers=None, **request):
        """Send a request."""
        url = ROOT_PATH + path.removeprefix(ROOT_PATH)
        return self._client.request(method, url, headers=self._api.headers(user) | (headers or {}), **request)

    def export_history(self):
        """Return the sheets of the History page's export."""
        return read_sheets(io.BytesIO(self.call("admin", "GET", "/handoff/history/export").content))

    def back_up(self, *arguments):
        """Run ``handoff backup``, and return the content of each file in the archive."""
        client = HandoffClient("http://airflow.example", transport=httpx.MockTransport(self._forward))
        command = [str(self._backup), *arguments, "--url=http://airflow.example", "--token=t"]
        with mock.patch.object(backup, "create_client", return_value=client):
            result = CliRunner().invoke(backup.backup, command, catch_exceptions=False)
        assert result.exit_code == 0, result.output
        with zipfile.ZipFile(self._backup) as archive:
            files = {name: archive.read(name) for name in archive.namelist()}
        self._backup.unlink()
        return files

    def _forward(self, request):
        response = self.call("admin", request.method, request.url.raw_path.decode())
        headers = {"content-type": response.headers["content-type"]}
        return httpx.Response(response.status_code, content=response.content, headers=headers)


class Journey:
    """An open request that the API server knows."""

    def __init__(self, server: Server, approval: Approval, dag_id="d"):
        self.server = server
        self.approval = approval
        self.dag_id = dag_id
        self._key = (dag_id, "run", "review")
        self._pushed = set()
        rows.add_dag(dag_id)
        rows.add_run(dag_id, "run")
        ti_id = rows.add_task(*self._key, asked=approval.state.question)
        self.state = approval.state.model_copy(update={"ti_id": ti_id})
        rows.change_task(*self._key, next_kwargs=self.state.to_kwargs())
        self._push_files()
        recording.record_request(self._read_record())

    def open_page(self, headers=None):
        """Open the request's page."""
        url = f"/handoff/answer?dag_id={self.dag_id}&run_id=run&task_id=review"
        airflow = SimpleNamespace(call=self.server.call, advance=lambda _dag_id: None)
        run = SimpleNamespace(airflow=airflow, dag_id=self.dag_id)
        page = Page(run, "admin", self.server.call("admin", "GET", url, headers))
        assert page.status == 200, (page.status, page.response.text)
        return page

    def write_notification(self):
        """Return the text that emails and chat messages share."""
        return content.render_body(self.state, is_open=True) + content.render_form_values(
            self.state, {"event": "asked"}
        )

    def download_rows(self, page):
        """Return the rows of each download that a page offers, without the headings."""
        downloads = []
        for button in page.buttons:
            if button.get("value") not in ("rows", "rows.xlsx"):
                continue
            file = page.press(button.get("aria-label", button["text"])).response.content
            if button["value"] == "rows":
                downloads.append(list(csv.reader(io.StringIO(file.decode("utf-8-sig"))))[1:])
            else:
                downloads.append(read_sheets(io.BytesIO(file))["Rows"][1:])
        return downloads

    def approve(self, page=None, **values):
        """Approve on a page, or with form values through the REST API, and let the task finish."""
        if page is None:
            url = f"/handoff/v1/dags/{self.dag_id}/runs/run/answer/review"
            reply = self.server.call("admin", "POST", url, json={"options": ["Approve"], "data": values})
        else:
            reply = page.press("Approve")
            if "Nothing is saved yet" in reply.text:
                reply = reply.press("Approve")
        assert self.is_answered, reply.text
        return self.released

    @property
    def is_answered(self):
        """Whether the API server has saved an answer."""
        return rows.read_task(*self._key)[1].responded_at is not None

    @cached_property
    def released(self):
        """What the task releases when it resumes with the saved approval."""
        row = rows.read_task(*self._key)[1]
        assert row.chosen_options == ["Approve"]
        answer = build_event("Approve", user=row.responded_by)
        answer |= {"params_input": row.params_input, "responded_at": row.responded_at}
        approval = self.approval
        approval.outcome = approval.driver.resume(approval.task, approval.outcome, answer)
        released = approval.released
        self._push_files()
        recording.record_outcome(
            self._read_record(), approval.driver.supervisor.xcoms["review", -1, XCom.OUTCOME]
        )
        rows.change_task(*self._key, state="success", next_method=None, next_kwargs=None)
        return released

    def check_record(self):
        """Check that both exports and the backup agree and lack nothing. Return the decision and sheets."""
        self.open_page()
        sheets = self.server.export_history()
        files = self.server.back_up()
        from_json = read_sheets(io.BytesIO(files["decisions.xlsx"]))
        assert {**sheets, "About": None} == {**from_json, "About": None}
        assert json.loads(files["summary.json"])["incomplete"] == []
        decision = json.loads(files["decisions.jsonl"])
        assert (decision["outcome"], decision["truncated"]) == ("approved", False)
        assert all(f"files/{file['sha256']}" in files for file in decision["files"])
        return decision, sheets

    def _read_record(self):
        return records.read_request(*self._key, -1)

    def _push_files(self):
        for (_, _, key), value in self.approval.driver.supervisor.xcoms.items():
            if key.startswith(XCom.FILE) and key not in self._pushed:
                self._pushed.add(key)
                rows.add_xcom(self.dag_id, "review", key, value)
                request_files.archive_pushed_file(self._read_record(), key.removeprefix(XCom.FILE), value)
