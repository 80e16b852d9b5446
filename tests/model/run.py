"""Everything that users can do to a Dag run, through the public endpoints and pages."""

from __future__ import annotations

import itertools
import re
from datetime import UTC, datetime, timedelta
from html.parser import HTMLParser
from types import SimpleNamespace
from urllib.parse import urlencode

from airflow.models import Log, Variable
from airflow.models.xcom import XComModel
from airflow.utils.session import create_session
from dev.deployment import SUSPENDED
from sqlalchemy import delete
from tests.model.scenarios import RECEIVED, USERS

CHANNELS = ("rest", "airflow", "page", "link", "slack")
_NUMBERS = itertools.count()


class Forms(HTMLParser):
    """The forms of a page, with the values that a browser submits if nothing is changed."""

    def __init__(self, text):
        super().__init__()
        self.forms, self._textarea = [], None
        self.feed(text)

    def handle_starttag(self, tag, attrs):
        """Collect a form or a control."""
        attributes = dict(attrs)
        if tag == "form":
            self.forms.append((attributes.get("action", ""), {}))
        elif tag in ("input", "textarea") and "name" in attributes:
            if attributes.get("type") not in ("checkbox", "radio") or "checked" in attributes:
                self.forms[-1][1][attributes["name"]] = attributes.get("value", "")
            self._textarea = attributes["name"] if tag == "textarea" else None

    def handle_data(self, data):
        """Collect the content of a text area."""
        if self._textarea:
            self.forms[-1][1][self._textarea], self._textarea = data.strip(), None


def post_form(airflow, user, action, values):
    """Submit an answer, and confirm it if a summary of the changes appears."""
    response = airflow.call(user, "POST", action, data=values)
    if response.status_code == 200 and "Nothing is saved yet" in response.text:
        return airflow.call(
            user, "POST", action, data=Forms(response.text).forms[0][1] | {"option": values["option"]}
        )
    return response


class Run:
    """The only run of a new Dag, triggered by rita."""

    def __init__(self, airflow, scenario, **arguments):
        self.airflow, self.scenario = airflow, scenario
        self.dag_id = f"payment_{next(_NUMBERS):04}"
        self.path = f"/api/v2/dags/{self.dag_id}/dagRuns/R"
        self.handoff_path = f"/handoff/v1/dags/{self.dag_id}/runs/R"
        self._clears = 0
        self.received = RECEIVED[self.dag_id]
        airflow.emails.clear()
        airflow.slack.messages.clear()
        with create_session() as session:
            session.execute(delete(Variable))
        for name in USERS:
            airflow.edit_user(name, username=name, first_name=name.title(), last_name="Example", active=True)
        self.deploy(**arguments)
        self.trigger("rita")

    def ok(self, user, method, path, **body):
        """Send a request that must succeed."""
        response = self.airflow.call(user, method, path, json=body or None)
        assert response.is_success, response.text
        return response.json() if response.content else None

    def deploy(self, **arguments):
        """Deploy a version of the Dag."""
        self.airflow.deploy(self.scenario.dag(self.dag_id, **arguments))

    def replace_dag(self, dag):
        """Start over with another Dag. While the run exists, Airflow stores it as a new version."""
        self.airflow.deploy(dag)
        self.ok("rita", "DELETE", self.path)
        self.trigger("rita")

    def trigger(self, user):
        """Create the run."""
        self.ok(user, "POST", self.path.removesuffix("/R"), dag_run_id="R", logical_date=None)

    def recreate(self, user="rita"):
        """Delete the run and trigger another one with the same ID."""
        self.ok("admin", "PATCH", self.path, state="failed")
        self.ok(user, "DELETE", self.path)
        self.trigger(user)

    def clear(self, task_id="ask"):
        """Clear a task with its downstream tasks, or the run for ``None``."""
        self._clears += task_id != "pay"
        if task_id is None:
            self.ok("rita", "POST", f"{self.path}/clear", dry_run=False)
            return
        selection = {
            "dag_run_id": "R",
            "task_ids": [task_id],
            "include_downstream": True,
            "only_failed": False,
        }
        self.ok("rita", "POST", f"/api/v2/dags/{self.dag_id}/clearTaskInstances", dry_run=False, **selection)

    def advance(self, kill_after=None):
        """Run the tasks that are ready; see :meth:`Deployment.advance`."""
        return self.airflow.advance(self.dag_id, kill_after=kill_after)

    def act_while_running(self, action):
        """Run the scheduled request task, call *action* once it has started, and return the result."""
        results = []

        def act_once():
            if self.state() == "running" and not results:
                results.append(action())

        self.airflow.execute(self.airflow.schedule(self.dag_id)[0], before_call=act_once)
        (result,) = results
        return result

    def state(self, task_id="ask"):
        """Return the state of a task, or ``pending`` if it is waiting for an answer."""
        state = self.airflow.task_instance(self.dag_id, task_id).state
        return "pending" if state in SUSPENDED else state

    def request(self):
        """Return the request as the API shows it."""
        return self.ok("admin", "GET", f"{self.handoff_path}/requests/ask")

    def voters(self):
        """Return the users whose votes the pending request shows."""
        return sorted(vote["by"] for vote in self.request()["handoff"]["votes"])

    def links(self, user):
        """Return the signed links that were emailed to a user, oldest first."""
        emails = [email for email in self.airflow.emails if f"{user}@" in email["To"]]
        found = [re.search(r"/handoff/link\?\S+", email.get_body("plain").get_content()) for email in emails]
        return [link[0] for link in found if link]

    def answer(self, user, option=None, quantity=None, channel="rest", task_id="ask"):
        """Answer and return the response. A *quantity* of ``None`` leaves the form untouched."""
        option, call = option or self.scenario.yes, self.airflow.call
        data = {} if quantity is None else {"quantity": quantity}
        if self.scenario.operator == "ExternalCallbackOperator":
            body, headers = (
                {"status": option, "payload": data},
                {"Idempotency-Key": f"{option}-{quantity}-{self._clears}"},
            )
            # Without a signature, it takes an Op.
            return call(
                "olaf", "POST", f"{self.handoff_path}/callbacks/{task_id}", json=body, headers=headers
            )
        if channel == "rest":
            body = {"options": [option], "data": data}
            return call(user, "POST", f"{self.handoff_path}/answer/{task_id}", json=body)
        if channel == "airflow":
            body = {"chosen_options": [option], "params_input": data}
            return call(user, "PATCH", f"{self.path}/taskInstances/{task_id}/-1/hitlDetails", json=body)
        if channel == "slack":
            return self.answer_in_slack(user, option, data)
        if channel == "link":
            return self.submit(None, (self.links(user) or ["/handoff/link"])[-1], option, data)
        query = urlencode({"dag_id": self.dag_id, "run_id": "R", "task_id": task_id})
        return self.submit(user, f"/handoff/answer?{query}", option, data)

    def answer_in_slack(self, user, option, data):
        """Click a button in the shared channel. Return Slack's feedback as if it were an HTTP response."""
        fields = {name.title(): str(value) for name, value in data.items()}
        text = self.airflow.slack.answer(f"U{user.upper()}", "#approvals", option, fields)
        return SimpleNamespace(status_code=200 if text.startswith("Answer saved.") else 409, text=text)

    def approve(self, *users):
        """Run up to the request and approve it, by default with a full quorum."""
        self.advance()
        for user in users or ("ada", "bob")[: self.scenario.quorum]:
            response = self.answer(user)
            assert response.status_code == 200, response.text
            self.advance()

    def submit(self, user, url, option, data):
        """Open a page, fill in its form and submit it."""
        page = self.airflow.call(user, "GET", url).text
        forms, labels = (
            Forms(page).forms,
            re.findall(r'<label[^>]* for="([^"]+)"[^>]*>(?:\s|<[^>]+>)*(\w+)', page),
        )
        action, values = next((form for form in forms if re.search("/(answer|link)", form[0])), (url, {}))
        for field, value in data.items():
            values |= {name: value for name, label in labels if label.lower() == field}
        return post_form(self.airflow, user, action, values | {"option": option})

    def delegate(self, user, to):
        """Let *to* answer for *user*."""
        until = datetime.now(UTC) + timedelta(days=90)
        self.ok(user, "POST", "/handoff/v1/delegations", to=to, until=until.isoformat())

    def revoke_delegation(self, user, to):
        """Revoke a delegation."""
        self.ok(user, "POST", "/handoff/v1/delegations/end", to=to)

    def reassign(self, user, to):
        """Reassign the request and return the response."""
        path = f"{self.handoff_path}/requests/ask/hand-over"
        return self.airflow.call("admin", "POST", path, json={"from": user, "to": to})

    def delete_xcoms(self):
        """Delete the XComs of the task ``ask``."""
        path = f"{self.path}/taskInstances/ask/xcomEntries"
        for entry in self.ok("admin", "GET", path)["xcom_entries"]:
            response = self.airflow.call("admin", "DELETE", f"{path}/{entry['key']}")
            if response.status_code == 405:  # Airflow 3.1 has no such endpoint.
                with create_session() as session:
                    session.execute(delete(XComModel).filter_by(dag_id=self.dag_id, task_id="ask"))
                return
            assert response.is_success, response.text

    def delete_audit_log(self):
        """Delete the audit log, like ``airflow db clean --tables log``."""
        with create_session() as session:
            session.execute(delete(Log))
