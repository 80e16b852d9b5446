"""Plant made-up secrets in a request, and look for them everywhere. The manual's table is the oracle."""

from __future__ import annotations

import io
import json
import re
import zipfile
from collections import defaultdict
from pathlib import Path
from random import Random

from airflow.sdk import BaseHook, Param
from tests.model.reviews import Review

from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.notifications.webhook import RequestWebhook

MANUAL = Path(__file__).parents[3] / "docs" / "operations" / "data-protection.md"
#: The columns of its table.
KNOWN, PASSWORD, CORRECTABLE = KINDS = ("known secret", "password field", "correctable value")
SHAPES = {
    "fields": {"edit": ["salary"]},
    "private": {"edit": ["salary"], "body": "See the page. The key is {{ conn.bank.password }}."},
    "editable": {"edit": True},
    "table": {"row_key": "rows.name", "edit": ["rows.salary", "rows.token"]},
    "text": {},
    "retyped": {"row_key": "rows.name", "edit": ["rows.salary", "rows.url"]},
}
USERS = ("ada", "bob", "cleo")
_ROW_CHANGE = re.compile(r'<p class="row-line">.*?</p>', re.DOTALL)
_URL = re.compile(r'(?:href|action|src)="[^"]*|/handoff/[^\s"<>]*')
_INPUT = re.compile(r"<input[^>]*>|<textarea.*?</textarea>", re.DOTALL)


def read_shown_kinds():
    """Return the kinds of markers that each place shows, by the first word of its row."""
    rows = re.findall(
        r"^\| (\w+).*?((?:\| (?:Shown|Masked|Omitted) ){3})\|$", MANUAL.read_text(), re.MULTILINE
    )
    return {
        place: {kind for kind, cell in zip(KINDS, re.findall(r"\w+", cells), strict=True) if cell == "Shown"}
        for place, cells in rows
    }


def unpack_text(content):
    """Return the text of a file, or of all files in an archive or a workbook."""
    if not content.startswith(b"PK"):
        return content.decode(errors="replace")
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        return "\n".join(unpack_text(archive.read(name)) for name in archive.namelist())


class MarkedRequest:
    """A request for two approvals. Its markers are random, because Airflow stores the source of this file.

    :param tools: The fixture of that name in ``test_secrets.py``.
    """

    def __init__(self, tools, shape, seed, **arguments):
        self.tools, self.airflow, self.shape = tools, tools.airflow, shape
        self._random = Random(f"{shape} {seed}")
        self.kind_by_marker = {}
        #: Where each kind was first seen, by place.
        self.sightings = defaultdict(dict)
        password = f"pw{self.plant(PASSWORD if shape in ('editable', 'retyped') else KNOWN)}"
        self.url = f"postgres://etl:{password}@db/pay"
        tools.monkeypatch.setenv("AIRFLOW_CONN_PAYROLL", self.url)
        # A URI has this password percent-encoded.
        bank = {"conn_type": "http", "host": "bank", "login": "etl", "password": f"p@ss/{self.plant(KNOWN)}"}
        tools.monkeypatch.setenv("AIRFLOW_CONN_BANK", json.dumps(bank))
        self.proposed_salary = self.salary = self.plant(CORRECTABLE)
        self.typed = {}
        self._email_count, self._slack_count = len(self.airflow.emails), len(self.airflow.slack.messages)
        notifiers = [
            RequestMail(shared="team@example.org"),
            RequestSlackMessage(shared="CPAYROLL", interactive=True),
            RequestWebhook(shared="team"),
        ]
        defaults = {
            "subject": "Pay through {{ conn.bank.get_uri() }}?",
            "params": {
                "password": Param("", type="string", maxLength=20),
                "pin": Param("", type="string", format="password", maxLength=20),
                "secret_code": Param(None, type=["integer", "null"]),
            },
            "assigned_users": list(USERS),
            "required_approvals": 2,
            "notifiers": notifiers,
            "answered_notifiers": notifiers,
            "retries": 3,
            "retry_delay": 0,
        }
        self.run = Review(self.airflow, self._propose, **defaults | SHAPES[shape] | arguments)

    def plant(self, kind):
        """Return a new marker."""
        marker = self._random.randrange(10**11, 10**12)
        self.kind_by_marker[str(marker)] = kind
        return marker

    def _propose(self):
        url = f"postgres://etl:{BaseHook.get_connection('payroll').password}@db/pay"
        if self.shape == "text":
            return f"Load from {url}"
        if self.shape in ("table", "retyped"):
            rows = [{"name": name, "salary": self.proposed_salary, "url": url, "token": "-"} for name in "AB"]
            return {"source": url, "rows": rows}
        return {"source": url, "targets": [{"urls": [url]}], "salary": self.proposed_salary}

    def correct(self, user):
        """Approve with new passwords and another salary."""
        self.typed = {name: f"pw{self.plant(PASSWORD)}" for name in ("password", "pin")}
        self.typed["secret_code"] = self.plant(PASSWORD)
        self.salary = self.plant(CORRECTABLE)
        changes = {} if self.shape == "text" else {"salary": self.salary}
        if self.shape == "table":
            changes = {"row_changes": {"A": {**changes, "token": f"pw{self.plant(PASSWORD)}"}}}
        if self.shape == "retyped":
            changes = {"row_changes": {"A": {**changes, "url": f"{self.url}_of_{user}"}}}
        self.run.approve(user, **self.typed, **changes)

    def approve(self, user):
        """Send all current values to Airflow's endpoint, as its UI does."""
        fields = self._get("admin", f"{self.run.path}/taskInstances/review/-1/hitlDetails").json()["params"]
        values = {name: field["value"] for name, field in fields.items()}
        self.run.answer("review", "Approve", user=user, **values)

    def reject(self, user):
        """Reject with a password."""
        assert self.run.send(user, "Reject", pin=f"pw{self.plant(PASSWORD)}").status_code == 200

    def retry(self, user):
        """Approve, and lose the worker."""
        self.run.retry(user)

    def mistype(self, user):
        """Enter too long a password in the Airflow UI."""
        body = {"chosen_options": ["Approve"], "params_input": {"pin": f"{self.plant(PASSWORD)} is too long"}}
        path = f"{self.run.path}/taskInstances/review/-1/hitlDetails"
        response = self.airflow.call(
            user, "PATCH", path, json=body, headers={"sec-fetch-site": "same-origin"}
        )
        assert response.status_code == 400, response.text

    def take_steps(self, *steps):
        """Search every place before the first step, and after each."""
        self._search_places("open")
        for step in steps:
            action, user = step.split()
            getattr(self, action)(user)
            self._search_places(step)

    def list_leaks(self):
        """Describe each marker that was in a place which the manual does not allow."""
        shown_kinds = read_shown_kinds()
        return [
            f"{place} has a {kind} {where}"
            for place, sightings in self.sightings.items()
            for kind, where in sightings.items()
            if kind not in shown_kinds.get(place, ())
        ]

    def _search_places(self, step):
        texts = [*self._read_messages(), *self._read_pages(), *self._read_records()]
        urls = [url for _, text in texts for url in _URL.findall(text)]
        assert urls
        for place, text in (*texts, ("URL", "\n".join(urls))):
            plain_text = text.replace(",", "")  # Numbers are formatted.
            for marker, kind in self.kind_by_marker.items():
                if (position := plain_text.find(marker)) >= 0:
                    excerpt = plain_text[max(0, position - 200) : position + 40]
                    self.sightings[place].setdefault(kind, f"after {step}: {excerpt!r}")

    def _get(self, user, path):
        response = self.airflow.call(user, "GET", path, follow_redirects=True)
        assert response.status_code == 200, (path, response.text)
        return response

    def _read_messages(self):
        yield "Task", self.tools.read_log()
        for email in self.airflow.emails[self._email_count :]:
            parts = [part.get_content() for part in email.walk() if part.get_content_maintype() == "text"]
            yield "Shared" if "team@" in email["To"] else "Personal", "".join([email["Subject"], *parts])
        yield "Shared", json.dumps(self.airflow.slack.messages[self._slack_count :])
        for webhook in self.tools.webhooks:
            yield "Personal" if json.loads(webhook["body"])["person"] else "Shared", webhook["body"].decode()

    def _read_pages(self):
        run = self.run
        page = self._get("cleo", run.url).text
        if run.state("review") == "pending":
            yield "Inputs", "".join(_INPUT.findall(page))
            page = _INPUT.sub("", page)
            yield "Inputs", "".join(_ROW_CHANGE.findall(page))
            page = _ROW_CHANGE.sub("", page)
        yield "Other", page
        yield "Other", self._get("viewer", run.url).text
        yield "Other", self._get("admin", run.url.replace("/answer", "/record")).text
        for path in ("inbox?view=all", "history?order=newest"):
            yield "Other", self._get("admin", f"/handoff/{path}&dag={run.dag_id}").text

    def _read_records(self):
        run, cli = self.run, self.tools.cli
        yield "Requests", self._get("admin", f"{run.path}/hitlDetails").text
        yield "Requests", cli("show", f"{run.dag_id}/R/review", "--json").output
        yield "XComs", json.dumps([run.xcom(key) for key in ("return_value", "votes")])
        yield "Audit", str(self.airflow.read_audit_log(run.dag_id))
        yield "Audit", self._get("admin", f"/handoff/v1/audit?full=true&rows=true&dag_id={run.dag_id}").text
        backup = self.tools.folder / "backup.zip"
        cli("backup", backup, "--dag-id", run.dag_id)
        yield "Audit", unpack_text(backup.read_bytes())
        backup.unlink()
