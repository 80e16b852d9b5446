"""Serve every page from prepared database rows, without a scheduler.

It runs as a separate process, prints the URLs as one line of JSON, and stops when its standard input closes.
"""

from __future__ import annotations

import json
import os
import sys
import tempfile
import threading
import time
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import uvicorn
from dev import rows
from dev.processes import find_free_port

from airflow_handoff._request.parsing.arguments import build_form_fields
from airflow_handoff._results.corrections import build_correction_params
from airflow_handoff.hitl.delivery.token import LinkClaim, LinkKeys
from airflow_handoff.hitl.fields import CANONICAL
from airflow_handoff.hitl.fields.rendering import render_value
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import FormField, Question, Respondent, Vote
from tests.system.keys import LINK_KEY
from tests.system.pages import EVIL
from tests.unit.server import conftest

RUN = "manual__2026-07-01T10:00:00+00:00"
HOURS = timedelta(hours=3)
ADA, ALICE, BOB = (
    Respondent(id=user, name=name)
    for user, name in (("admin", "Ada Lovelace"), ("alice", "Alice"), ("bob", "Bob"))
)
BODY = """
The **quarterly** report is ready:

| region | revenue |
|---|---|
| north | 1,200 |
| south | 900 |

* read it, then [answer](https://example.org/report)

```
SELECT region, SUM(revenue) FROM sales GROUP BY region
```
"""
TEXT = {"type": "string"}
FORM: dict[str, tuple[dict[str, Any], Any]] = {
    "title": ({**TEXT, "title": "Title", "description": "Shown on the first page"}, "Q3"),
    "summary": ({**TEXT, "format": "multiline", "title": "Summary"}, ""),
    "copies": ({"type": "integer", "minimum": 1, "maximum": 500, "title": "Copies"}, ...),
    "date": ({**TEXT, "format": "date", "title": "Publication date"}, "2026-01-15"),
    "embargo": ({**TEXT, "format": "date-time", "title": "Embargo until"}, "2026-07-02T10:00:00+00:00"),
    "final": ({"type": "boolean", "title": "This is the final version"}, False),
    "audience": ({"enum": ["staff", "board", "public"], "title": "Audience"}, "staff"),
    "office": ({"enum": [f"Office {number}" for number in range(12)], "title": "Office"}, ...),
    "languages": ({"type": "array", "items": {"enum": ["en", "de", "fr"]}, "title": "Languages"}, ["en"]),
    "mails": ({"type": "array", "items": TEXT, "title": "Send to"}, []),
    "extra": ({"type": "object", "title": "Settings"}, {"draft": 1}),
    "source": ({"const": "warehouse", "title": "Source"}, "warehouse"),
}


def form() -> dict[str, FormField]:
    """One field for each control that there is."""
    return {
        name: FormField(
            name=name, schema=schema, has_default=value is not ..., value=None if value is ... else value
        )
        for name, (schema, value) in FORM.items()
    }


def ask(name: str, subject: str, dag_id: str = "monthly_report", **rest: Any) -> tuple[str, str]:
    """Create a pending request, and return its attempt ID and digest."""
    fields = {key: rest.pop(key) for key in set(rest) & set(Question.model_fields)}
    asked = Question(**{"options": ("Approve", "Reject"), "subject": subject, **fields})
    return rows.add_task(dag_id, RUN, name, asked=asked, signed_links=True, **rest), asked.digest


def scenes() -> tuple[str, str]:
    """Create all requests, and return the attempt ID and digest of one with a form."""
    for dag_id in ("monthly_report", "quarterly_report", "yearly_report", "evil"):
        rows.add_dag(dag_id)
        rows.add_run(dag_id, RUN)
        conf = {"invoice": 4711, "cost_center": "North", "mail_to": ["mira@example.org", "zoe@example.org"]}
        who = "admin" if dag_id == "yearly_report" else "grace"
        started = {"triggering_user_name": who, "start_date": rows.utcnow() - HOURS, "conf": conf}
        rows.change_run(dag_id, RUN, **started)
    votes()
    invoice()
    scripts()
    ask("invoice", "Pay invoice 4711 of Example Ltd.?", body="120.50 EUR, due on Friday.", age=600)
    # Keep this request within its resume delay for the whole test.
    ask("just_asked", "Pay invoice 4712 of Example Ltd.?", age=-3600, row_age=0)
    roles = ("Creator", "Explorer", "ExplorerCanPublish", "Viewer")
    long = tuple(f"{number:02d} {'a very long option ' * 4}"[:80] for number in range(40))
    ask("role", "Which role does the new colleague get?", options=(*roles, *long), multiple=True, age=900)
    ask("others", "Raise Ada's salary?", assigned_users=(ALICE,), age=300)
    ask("failed", "Try again?", age=200, state="failed")
    report: dict[str, Any] = {
        **{"subject": "Publish the quarterly report?", "body": BODY, "options": ("Publish", "Hold back")},
        **{"form": form(), "assigned_users": (ADA,), "deadline": rows.utcnow() + timedelta(days=2, hours=3)},
    }
    ask("publish", age=7300, **report)
    for dag_id in ("quarterly_report", "yearly_report"):
        ask("publish", dag_id=dag_id, age=7300, **report)
    return ask("publish_abroad", age=7200, **report)


def invoice() -> None:
    """An invoice that one approver has corrected, and a request in Arabic with a long value."""
    lines = [
        {"description": "Standing desk", "quantity": 2, "unit_price": Decimal("1250.50")},
        {"description": "Desk lamp", "quantity": 4, "unit_price": Decimal("39.90")},
    ]
    iban = "DE89370400440532013000"
    result = {"total": Decimal("2660.60"), "cost_center": "North", "IBAN": iban, "pay_on": date(2027, 1, 15)}
    vote = Vote(
        respondent=ALICE,
        chosen_options=("Approve",),
        responded_at=rows.utcnow(),
        comment="Shipping is free under our contract.",
        changed={"total": ("2710.60", "2660.60")},
    )
    ask(
        *("supplier", "Pay invoice 2027-018 from Holm & Sons"),
        form=build_form_fields(build_correction_params({**result, "line_items": lines}, True)),
        votes=(vote,),
        policy=Rules(required_approvals=2, first=(ADA, ALICE)),
        assigned_users=(ADA, ALICE),
        deadline=rows.utcnow() + timedelta(days=3),
    )
    ask(
        "arabic",
        "هل توافق على دفع 1200 EUR للمورد؟",
        body=render_value({"beneficiary_account": iban, "amount": 1200}, CANONICAL),
    )


def votes() -> None:
    """One of two has approved."""
    vote = Vote(
        respondent=ALICE, chosen_options=("Approve",), responded_at=rows.utcnow(), comment="Fine by me"
    )
    rules, soon = Rules(required_approvals=2, first=(ADA, ALICE, BOB)), rows.utcnow() + timedelta(hours=5.5)
    people = (ADA, ALICE, BOB)
    ask(
        "vault", "Open the vault?", votes=(vote,), age=500, policy=rules, assigned_users=people, deadline=soon
    )


def scripts() -> None:
    """Put a script in every user-controlled string."""
    bad = FormField(name=EVIL, schema={"title": EVIL}, description=EVIL, has_default=True, value=EVIL)
    eve = Respondent(id="eve", name=f"Eve {EVIL}")
    vote = Vote(
        respondent=eve,
        chosen_options=("Approve",),
        responded_at=rows.utcnow(),
        comment=EVIL,
        params_input={EVIL: EVIL},
    )
    ask(
        *("evil", EVIL, "evil"),
        body=f"{EVIL}\n\n[x](javascript:window.evil=3)",
        options=("Approve", EVIL),
        form={EVIL: bad},
        assigned_users=(Respondent(id="admin", name=EVIL),),
        age=100,
        policy=Rules(required_approvals=2),
        votes=(vote,),
    )


def main() -> None:
    """Serve until standard input closes."""
    folder = Path(tempfile.mkdtemp(prefix="handoff-gallery-"))
    os.environ |= conftest.environment(folder) | {
        "AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY,
        # Airflow 3.4 has no resume delay by default.
        "AIRFLOW__HANDOFF__SETTLE_SECONDS": "9",
        "AIRFLOW__API__SECRET_KEY": "the-secret-of-the-api-server",
    }
    conftest.connect()
    api = conftest.build()
    ti_id, digest = scenes()
    claim = LinkClaim(ti_id, digest, ADA, rows.utcnow() + timedelta(hours=1))
    rows.add_dag("expenses")
    rows.add_run("expenses", RUN)
    rows.change_run("expenses", RUN, triggering_user_name="grace", start_date=rows.utcnow() - HOURS)
    body = "| Item | EUR |\n|-|-:|\n| 3 office chairs | 390.00 |\n| Delivery | 30.00 |"
    chairs = ask(
        "approve", "Pay 420 EUR for the new chairs?", dag_id="expenses", body=body, assigned_users=(ADA,)
    )
    approval = LinkClaim(*chairs, ADA, rows.utcnow() + timedelta(hours=1))
    port = find_free_port()
    server = uvicorn.Server(uvicorn.Config(api.app, host="127.0.0.1", port=port, log_level="error"))
    threading.Thread(target=server.run, daemon=True).start()
    while not server.started:
        time.sleep(0.05)
    url = f"http://127.0.0.1:{port}{conftest.ROOT_PATH}"
    reported = {
        "url": url,
        "tokens": {
            user: api.headers(user, cookie=True)["cookie"].partition("=")[2] for user in conftest.USERS
        },
        "answer": f"{url}/handoff/answer?{urlencode({'run_id': RUN})}&dag_id=monthly_report&task_id=",
        **{
            name: f"{url}/handoff/answer?{urlencode({'run_id': RUN})}&dag_id={name}_report&task_id=publish"
            for name in ("quarterly", "yearly")
        },
        "evil": f"{url}/handoff/answer?{urlencode({'run_id': RUN})}&dag_id=evil&task_id=evil",
        "approval_link": f"{url}/handoff/link?token={LinkKeys.parse(LINK_KEY).sign_claim(approval)}",
        "link": f"{url}/handoff/link?token={LinkKeys.parse(LINK_KEY).sign_claim(claim)}",
    }
    print(json.dumps(reported), flush=True)  # noqa: T201 - it is how it speaks
    sys.stdin.read()


if __name__ == "__main__":
    main()
