"""Run a Dag whose task ``review`` asks for a file, and upload files as a browser or a script does."""

from __future__ import annotations

from urllib.parse import urlencode

from airflow.sdk import Param, task
from dev.payments import Payments, pay
from pydantic import BaseModel, Field, field_validator
from tests.model.reviews import Page, Review

from airflow_handoff._store import objects
from airflow_handoff.files import UploadedFile

BYTES = {"content-type": "application/octet-stream"}


class Store:
    """The directory in ``[handoff] files_path``."""

    def __init__(self, root, monkeypatch):
        self.root, self.is_down = root, False
        monkeypatch.setenv("AIRFLOW__HANDOFF__FILES_PATH", f"file://{root}")
        for name in ("_replace_file", "_read_beginning"):
            monkeypatch.setattr(objects, name, self._fail_if_down(getattr(objects, name)))

    def _fail_if_down(self, function):
        def call(*arguments):
            if self.is_down:
                raise ConnectionRefusedError("secret-host.example.org")
            return function(*arguments)

        return call

    def list_paths(self):
        """Return the path of each object."""
        return [path for path in self.root.rglob("*") if path.is_file()]

    def read_all(self):
        """Return the content of each object."""
        return {path.read_bytes() for path in self.list_paths()}


class Uploading(Review):
    """The only run of such a Dag.

    :param build: Adds the tasks, and returns what ``pay`` receives.
    """

    def __init__(self, airflow, build):
        Payments.__init__(self, airflow, lambda: pay(build()))
        self.api = f"/handoff/v1/dags/{self.dag_id}/runs/R"
        self.url = f"/handoff/answer?{urlencode({'dag_id': self.dag_id, 'run_id': 'R', 'task_id': 'review'})}"

    def post(self, user, content, name="contract.pdf", field="signed", task_id="review", headers=BYTES):
        """Send a file to the REST API, and return the response."""
        url = f"{self.api}/requests/{task_id}/uploads?{urlencode({'field': field, 'name': name})}"
        return self.airflow.call(user, "POST", url, content=content, headers=headers)

    def upload(self, user, content, *arguments, **options):
        """Upload a file, which must succeed, and return its value."""
        response = self.post(user, content, *arguments, **options)
        assert response.status_code == 200, response.text
        return response.json()

    def download(self, user, value):
        """Request a file from the REST API."""
        return self.airflow.call(user, "GET", f"{self.api}/requests/review/files/{value['sha256']}")


def submit(page, label, **files):
    """Press a button in a browser without JavaScript.

    :param files: The name and the content of the file in each input, as in ``field_0``.
    """
    button = page.can_press(label)
    assert button, f"no button {label!r} in: {page.text}"
    parts = []
    for control in (*page.controls, button):
        is_sent = control.get("type") not in ("checkbox", "radio") or "checked" in control
        if control["form"] != "answer" or "name" not in control or not is_sent:
            continue
        if control.get("type") == "file":
            parts.append((control["name"], files.get(control["id"].replace("-", "_"), ("", b""))))
        else:
            parts.append((control["name"], (None, control.get("value", ""))))
    # httpx omits an empty file name, which a browser sends.
    body = b""
    for name, (file_name, content) in parts:
        suffix = "" if file_name is None else f'; filename="{file_name}"'
        body += f'--B0UND\r\nContent-Disposition: form-data; name="{name}"{suffix}\r\n\r\n'.encode()
        body += (content if isinstance(content, bytes) else content.encode()) + b"\r\n"
    airflow = page.run.airflow
    headers = {"content-type": "multipart/form-data; boundary=B0UND"}
    response = airflow.call(
        page.user, "POST", page.forms["answer"], content=body + b"--B0UND--", headers=headers
    )
    airflow.advance(page.run.dag_id)
    if response.is_redirect:
        response = airflow.call(page.user, "GET", response.headers["location"], follow_redirects=True)
    return Page(page.run, page.user, response)


PDF = b"%PDF-1.7 signed by Ada"
OTHER_PDF = b"%PDF-1.7 signed by Bob"
FILE = Param(type="object", format="file")


class Contract(BaseModel):
    """A form with a required PDF."""

    signed: UploadedFile = Field(json_schema_extra={"extensions": [".pdf"], "maxBytes": 1000})
    note: str = ""
    receipt: UploadedFile | None = None


class CheckedContract(Contract):
    """A form whose validator reads the file."""

    @field_validator("signed")
    @classmethod
    def check_signature(cls, file):
        """Refuse a file that is not signed."""
        if b"signed" not in file.read_bytes():
            raise ValueError("it has no signature")
        return file


class Draft(BaseModel):
    """A result with an optional file."""

    note: str
    signed: UploadedFile | None = None


def ask_for(airflow, form=Contract, **arguments):
    """Start an entry, whose result ``pay`` receives."""

    def review():
        """Send the contract"""

    return Uploading(airflow, lambda: task.hitl_entry(form=form, **arguments)(review)())


def review_draft(airflow, **arguments):
    """Start an approval of a result to which approvers can add a file."""

    def review() -> Draft:
        return Draft(note="First")

    return Uploading(airflow, lambda: task.approval(edit=True, **arguments)(review)())
