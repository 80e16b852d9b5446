"""Run a Dag in which ``pay`` receives the result of the approval ``review``."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from html.parser import HTMLParser
from urllib.parse import urlencode

from airflow.models import xcom
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import Payments, pay
from dev.samples import invoices
from dev.samples.invoices import PaymentRun
from sqlalchemy import update

from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff._store.xcoms import read_run_xcoms
from airflow_handoff.hitl.delivery.links import build_signed_link_url
from airflow_handoff.hitl.delivery.token import LinkClaim
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.services.signing import load_link_keys

INVOICES = {"row_key": "invoices.number", "edit": ["invoices.due", "invoices.amount"], "allow_exclude": True}


class Review(Payments):
    """The only run of such a Dag.

    :param result: The function's result, or a function that returns it.
    :param returns: Its annotation.
    """

    def __init__(self, airflow, result, returns=None, **arguments):
        def review():
            """Approve the payment run of 4 January"""
            return result() if callable(result) else result

        review.__annotations__ = {"return": returns} if returns else {}
        super().__init__(airflow, lambda: pay(task.approval(**arguments)(review)()))
        self.api = f"/handoff/v1/dags/{self.dag_id}/runs/R"
        self.url = f"/handoff/answer?{urlencode({'dag_id': self.dag_id, 'run_id': 'R', 'task_id': 'review'})}"

    def send(self, user, option="Approve", **data):
        """Answer through the REST API."""
        return self.call(user, "POST", f"{self.api}/answer/review", options=[option], data=data)

    def approve(self, user, **data):
        """Approve, which must succeed."""
        response = self.send(user, **data)
        assert response.status_code == 200, response.text

    def retry(self, user):
        """Approve, and lose the worker that resumes the task, so that its retry must recover the votes."""
        self.airflow.call(user, "POST", f"{self.api}/answer/review", json={"options": ["Approve"]})
        assert self.airflow.advance(self.dag_id, kill_after=1)

    def replace_xcoms(self, prefix, value):
        """Overwrite the XComs whose keys start with *prefix*, as a user who may edit XComs can."""
        model = getattr(xcom, "XComModelV2", xcom.XComModel)
        with create_session() as session:
            statement = update(model).where(model.key.startswith(prefix)).values(value=value)
            session.execute(statement.execution_options(synchronize_session=False))

    def request(self):
        """Return Handoff's details of the pending request."""
        return self.airflow.call("admin", "GET", f"{self.api}/requests/review").json()["handoff"]

    def xcom(self, key):
        """Return an XCom of the approval as it is stored."""
        return strip_envelopes(next(iter(read_run_xcoms(self.dag_id, "R", key, ["review"]).values()), None))

    def open(self, user, url=None):
        """Open the request's page, or a signed link's if *user* is ``None``."""
        return Page(self, user, self.airflow.call(user, "GET", url or self.url))


def payments(airflow, count=120, **arguments):
    """Start a payment run with editable due dates and amounts."""
    return Review(airflow, invoices.build_payment_run(count), PaymentRun, **{**INVOICES, **arguments})


def released(run):
    """Return the invoices that were paid, by number."""
    (paid,) = run.paid
    return {one.number: one for one in paid.invoices}


def link(run, user, option=None):
    """Return a signed link."""
    ti_id = str(run.airflow.task_instance(run.dag_id, "review").id)
    until = datetime.now(UTC) + timedelta(hours=1)
    claim = LinkClaim(ti_id, run.request()["digest"], Respondent.from_value(user), until, option)
    return build_signed_link_url("http://testserver", load_link_keys().sign_claim(claim))


class Page(HTMLParser):
    """A request page in a browser without JavaScript."""

    def __init__(self, run, user, response):
        super().__init__()
        self.run, self.user, self.response, self.status = run, user, response, response.status_code
        self.forms, self.controls, self.buttons, self.rows, self._texts = {}, [], [], [], []
        self._form = self._open = self._cell = None
        self._deleted = False
        #: The attachments that open in a new tab.
        self.file_urls = []
        #: What the page's script would keep in the browser.
        self.saved = None
        self.feed(response.text if "html" in response.headers["content-type"] else "")
        self.text = " ".join("".join(self._texts).split())

    def handle_starttag(self, tag, attrs):
        """Collect forms, controls and the cells of a table."""
        found = dict(attrs) | {"tag": tag, "text": ""}
        found.setdefault("form", self._form)
        self._deleted |= tag == "del"
        if "data-draft" in found:
            self.saved = json.loads(found["data-draft"])["saved"]
        if tag == "a" and "/file?" in found["href"] and found["href"] not in self.file_urls:
            self.file_urls.append(found["href"])
        if tag == "form":
            self._form = found.get("id")
            self.forms[self._form] = found.get("action")
        elif tag in ("input", "textarea", "select"):
            self._add(found)
        elif tag == "option" and "selected" in found:
            self.controls[-1]["value"] = found["value"]
        elif tag == "button":
            self.buttons.append(found)
            self._open = found
        elif tag == "table":
            self.rows = []
        elif tag == "tr":
            self.rows.append([])
        elif tag in ("td", "th"):
            self._cell = {"text": ""}
            self.rows[-1].append(self._cell)

    def _add(self, control):
        self.controls.append(control)
        self._open = control if control["tag"] == "textarea" else None
        if self._cell is not None:
            self._cell["control"] = control

    def handle_data(self, data):
        """Collect text."""
        self._texts.append(data)
        for target in filter(None, (self._open, not self._deleted and self._cell)):
            target["text"] += data

    def handle_endtag(self, tag):
        """Finish an element."""
        if tag == "textarea":
            self._open["value"] = self._open["text"].removeprefix("\n")
        self._open = None if tag in ("textarea", "button") else self._open
        self._cell = None if tag in ("td", "th") else self._cell
        self._deleted &= tag != "del"

    def control(self, name):
        """Return the control with this accessible name or HTML name."""
        return next(one for one in self.controls if name in (one.get("aria-label"), one.get("name")))

    def enter(self, name, value):
        """Type into a control, or set a checkbox."""
        control = self.control(name)
        control.pop("checked", None)
        control |= {"checked": None} if value is True else {} if value is False else {"value": value}
        return self

    def give_reasons(self, reason):
        """Fill in the reasons that the summary asks for."""
        for control in self.controls:
            control |= {"value": reason} if control.get("name", "").startswith("why-") else {}
        return self

    def filter(self, column, value="", condition=None, end=""):
        """Apply a filter in a column's menu."""
        if condition:
            self.enter(f"Condition for {column}", condition)
        if end:
            self.enter(f"End of the range for {column}", end)
        return self.enter(f"Filter value for {column}", value).press("Apply filter")

    def restore(self, saved):
        """Send the changes that the browser has kept, as the page's script does."""
        return self.enter("saved", json.dumps(saved)).press("Restore them")

    def can_press(self, label):
        """Return the enabled button whose text starts with *label*, or else whose option it is."""
        enabled = [one for one in self.buttons if "disabled" not in one]
        matches = [one for one in enabled if one.get("aria-label", one["text"]).startswith(label)]
        matches += [one for one in enabled if (one.get("name"), one.get("value")) == ("option", label)]
        return next(iter(matches), None)

    def press(self, label):
        """Submit a form, let the tasks run, and return the next page."""
        button = self.can_press(label)
        assert button, f"no button {label!r} in: {self.text}"
        pairs = [
            (one["name"], one.get("value", ""))
            for one in (*self.controls, button)
            if one["form"] == button["form"] and "name" in one
            if one.get("type") not in ("checkbox", "radio") or "checked" in one
        ]
        headers = {"content-type": "application/x-www-form-urlencoded"}
        call = self.run.airflow.call
        response = call(
            self.user, "POST", self.forms[button["form"]], content=urlencode(pairs), headers=headers
        )
        if button.get("name") == "option":
            self.run.airflow.advance(self.run.dag_id)
        if response.is_redirect:
            response = call(self.user, "GET", response.headers["location"], follow_redirects=True)
        return Page(self.run, self.user, response)

    def table(self):
        """Return what the last table shows, as a dictionary per row. A checkbox is a boolean."""
        head, *body = self.rows
        names = [cell["text"].strip().removesuffix("UTC") for cell in head]
        return [dict(zip(names, map(_content, row), strict=True)) for row in body]


def _content(cell):
    control = cell.get("control")
    if control is None:
        return cell["text"].strip()
    return "checked" in control if control.get("type") == "checkbox" else control.get("value", "")
