"""Deliver an answer to any task instance, through each channel."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import NamedTuple
from urllib.parse import urlencode

from tests.model.generated import rules
from tests.model.generated.plans import CALLBACK
from tests.model.run import Forms, post_form

CHANNELS = ("rest", "airflow", "page", "link", "slack")
_COMMENT = "Checked."


class Answer(NamedTuple):
    """What a user submits. A *quantity* of ``None`` leaves the form unchanged."""

    user: str
    yes: bool
    quantity: int | None = None
    comment: bool = True
    channel: str = "rest"


@dataclass
class Notification:
    """A signed link or the buttons of a Slack message, with the question that they were sent for."""

    content: object
    attempt: object
    request: object
    shown: tuple
    #: The users whose links were revoked after it was sent. That also blocks their clicks in Slack.
    revoked_for: set[str] = field(default_factory=set)
    used: bool = False


@dataclass
class Mailbox:
    """The last notifications about one task instance."""

    links: dict[str, Notification] = field(default_factory=dict)
    slack: Notification | None = None

    def collect(self, airflow, *question):
        """Take the notifications that a worker has just sent."""
        for email in airflow.emails:
            if link := re.search(r"/handoff/link\?\S+", email.get_body("plain").get_content()):
                self.links[re.search(r"(\w+)@", email["To"])[1]] = Notification(link[0], *question)
        airflow.emails.clear()
        message = airflow.slack.message("#approvals")
        if message and not message.get("collected"):
            message["collected"] = True
            self.slack = Notification(airflow.slack.buttons("#approvals"), *question)

    def notification(self, answer):
        """Return the notification that an answer uses, if any."""
        return {"link": self.links.get(answer.user), "slack": self.slack}.get(answer.channel)


def region(ti):
    """Return the parameters with which Airflow's endpoints identify a loop iteration."""
    is_looped = ti.task_id.startswith("revise.")
    return {"region_id": str(ti.region_id), "region_index": ti.map_index} if is_looped else {}


def map_index(ti):
    """Return the map index as users see it."""
    return -1 if region(ti) else ti.map_index


def position(ti):
    """Return the parameters with which Handoff's endpoints identify a task instance."""
    return {"iteration" if region(ti) else "map_index": ti.map_index}


def run_path(ti):
    """Return the path of a task instance's run in Handoff's API."""
    return f"/handoff/v1/dags/{ti.dag_id}/runs/{ti.run_id}"


def deliver(airflow, node, ti, answer, notification):
    """Submit an answer. Return the HTTP status and the response text."""
    option = rules.options(node)[0 if answer.yes else -1]
    data = {} if answer.quantity is None else {"quantity": answer.quantity}
    comment = {"comment": _COMMENT} if answer.comment and "comment" in node.arguments else {}
    if node.kind == CALLBACK:
        # Without a signature, it takes an Op. A sender repeats its key, even after the task was cleared.
        headers = {"Idempotency-Key": f"{option}-{answer.quantity}"}
        request = {"json": {"status": option, "payload": data}, "headers": headers, "params": position(ti)}
        response = airflow.call("olaf", "POST", f"{run_path(ti)}/callbacks/{ti.task_id}", **request)
    elif answer.channel == "rest":
        request = {"json": {"options": [option], "data": data, **comment}, "params": position(ti)}
        response = airflow.call(answer.user, "POST", f"{run_path(ti)}/answer/{ti.task_id}", **request)
    elif answer.channel == "airflow":
        path = f"/api/v2/dags/{ti.dag_id}/dagRuns/{ti.run_id}/taskInstances/{ti.task_id}/{map_index(ti)}"
        body = {"chosen_options": [option], "params_input": data | comment}
        response = airflow.call(answer.user, "PATCH", f"{path}/hitlDetails", json=body, params=region(ti))
    elif answer.channel == "slack":
        return _click(airflow.slack, answer.user, notification.content[option], data | comment)
    elif answer.channel == "link":
        response = _submit(airflow, None, notification.content, option, data | comment)
    else:
        query = urlencode({"dag_id": ti.dag_id, "run_id": ti.run_id, "task_id": ti.task_id} | position(ti))
        response = _submit(airflow, answer.user, f"/handoff/answer?{query}", option, data | comment)
    return response.status_code, " ".join(re.sub(r"(?s)<head.*</head>|<[^>]+>", " ", response.text).split())[
        :600
    ]


def _click(slack, user, button, fields):
    member = f"U{user.upper()}"
    seen = slack.deliver(slack.click(member, button))
    if "submit" in seen:
        values = {name.title(): str(value) for name, value in fields.items()}
        seen = slack.deliver(slack.submission(member, seen, values))
    text = str(seen.get("text") or seen.get("errors") or seen["blocks"][0]["text"]["text"])
    return 200 if text.startswith("Answer saved.") else 409, text


def _submit(airflow, user, url, option, fields):
    """Open a page, fill in its form and submit it."""
    page = airflow.call(user, "GET", url).text
    labels = re.findall(r'<label[^>]* for="([^"]+)"[^>]*>(?:\s|<[^>]+>)*(\w+)', page)
    forms = [form for form in Forms(page).forms if re.search("/(answer|link)", form[0])]
    action, values = forms[0] if forms else (url, {})
    for name, label in labels:
        if label.lower() in fields:
            values[name] = fields[label.lower()]
    return post_form(airflow, user, action, values | {"option": option})
