"""Histories of an approval of rows, after which the export must agree with what really happened.

The model predicts no states. It notes what each accepted answer changed and what ``pay`` received, and shares
no code with the provider.
"""

from __future__ import annotations

import functools
import io
import json
import random
from collections import Counter
from decimal import Context, Decimal
from itertools import groupby

from airflow.models import Log
from airflow.utils.session import create_session
from pydantic import BaseModel, computed_field
from sqlalchemy import func, select
from tests.model.reviews import Review
from tests.unit.spreadsheets import read_sheets, records

from airflow_handoff.decorators import Question

SHAPES = ("table", "models", "list", "fixed")
USERS = ("ada", "bob", "cleo", "dan")
_EXACT = Context(prec=200)


class Line(BaseModel):
    """A row with a calculated cell."""

    id: str
    amount: Decimal

    @computed_field
    def twice(self) -> Decimal:
        """Changes with a correction."""
        return 2 * self.amount


class Ledger:
    """One generated history."""

    def __init__(self, airflow, seed):
        self.airflow = airflow
        self.random = random.Random(seed)
        self.shape = SHAPES[seed % len(SHAPES)]
        self.quorum = (None, 2, None, 2, 3)[seed % 5]
        self.rows = self._new_rows()
        #: The approver, row and new amount or action of every change in an accepted approval.
        self.changes = []
        #: The user and option of every accepted answer, and the positions of those that took effect.
        self.answers, self.effective = [], set()
        #: The positions of the answers to a request that was rejected and then failed. Either stops the work.
        self.undetermined = set()
        self.cleared_count = 0
        #: Who made each of the current exclusions.
        self.excluders = {}
        self.steps = [f"seed {seed}: {self.shape}, quorum {self.quorum}"]
        self.reached = Counter()
        returns = list[Line] if self.shape == "models" else None
        self.run = Review(airflow, self._result, returns, **self._arguments())

    def _arguments(self):
        arguments = {"retries": self.random.choice((0, 9, 9)), "retry_delay": 0}
        if self.shape in ("table", "models"):
            arguments |= {"row_key": "id", "edit": ["amount"], "allow_exclude": True}
        elif self.shape == "list":
            arguments["edit"] = True
        if self.quorum:
            arguments |= {"required_approvals": self.quorum, "required_rejections": 2}
        if self.quorum and self.random.random() < 0.5:
            arguments |= {"max_rounds": 2, "revise": self._revise}
        self.steps.append(str({name: one for name, one in arguments.items() if name != "revise"}))
        return arguments

    def _new_rows(self):
        amounts = [Decimal(self.random.randrange(1, 10**6)).scaleb(-2) for _ in range(4)]
        if self.shape != "list":
            amounts[-1] /= 3  # Usually too long for a spreadsheet's number.
        return [{"id": f"row-{number}", "amount": amount} for number, amount in enumerate(amounts, 1)]

    def _result(self):
        if self.shape == "models":
            return [Line(**row) for row in self.rows]
        rows = [dict(row) for row in self.rows]
        return {"lines": rows} if self.shape == "list" else rows

    def _revise(self, *_args, **_kwargs):
        self.reached["revision"] += 1
        # A retry revises again, and must get the same rows.
        rows = [{**row, "amount": row["amount"] + 1} for row in self.rows]
        if self.shape == "models":
            return Question(result=[Line(**row) for row in rows])
        return Question(result={"lines": rows} if self.shape == "list" else rows)

    # -- Actions

    def play(self, steps):
        """Take random steps and finish the request. Check the export before and after deleting the run."""
        for _ in range(steps):
            if self.run.state("review") != "pending":
                self._clear()
            self._answer(self.random.choice(USERS), may_change=True)
            self.random.choice((self._resume, *[self._crash] * 4, self._interrupt))()
        self.check()
        if self.run.state("review") not in ("pending", "success"):
            self._clear()
        for user in USERS:
            if self.run.state("review") == "pending":
                self._answer(user, may_change=False)
                self.random.choice((self._resume, self._crash))()
        # A retry with other rows has discarded the votes before it.
        for user in USERS:
            if self.run.state("review") == "pending":
                self._answer(user, may_change=False)
                self._resume()
        self.check()
        deleted = self.run.call("rita", "DELETE", self.run.path)
        assert deleted.is_success, self.report(f"{deleted.text}; the task is {self.run.state('review')}")
        self.check()

    def _answer(self, user, *, may_change):
        params = self.airflow.call("admin", "GET", f"{self.run.api}/requests/review").json()["params"]
        form = {name: field["value"] for name, field in params.items() if name != "comment"}
        option = "Reject" if may_change and self.random.random() < 0.25 else "Approve"
        change = None
        if may_change and option == "Approve" and form and self.random.random() < 0.7:
            change = self._change(form)
        body = {"options": [option], "data": form if change else {}}
        response = self.airflow.call(user, "POST", f"{self.run.api}/answer/review", json=body)
        self.steps.append(f"{user}: {option} {change} -> {response.status_code}")
        if response.is_success:
            self.answers.append((user, option))
        if response.is_success and change:
            self.changes.append((user, *change))
            self.reached["correction"] += 1
            if change[1] == "excluded":
                self.excluders[change[0]] = user

    def _change(self, form):
        """Change one row in *form*, and return the row and its new amount or the action."""
        number = self.random.randrange(1, 4)
        amount = Decimal(self.random.randrange(10**6, 10**7)).scaleb(-2)
        if self.shape == "list":
            form["lines"][number - 1]["amount"] = str(amount)
            return number, amount
        key = f"row-{number}"
        if self.random.random() < 0.5:
            form["row_changes"][key] = {"amount": str(amount)}
            return key, amount
        if form["excluded_rows"].pop(key, None):
            return key, "restored"
        form["excluded_rows"][key] = "Not due"
        return key, "excluded"

    def _resume(self):
        known = len(self.run.paid)
        self.airflow.advance(self.run.dag_id)
        self._note_effective_answers()
        if len(self.run.paid) > known and self.shape in ("table", "models"):
            for one in self.run.xcom("excluded"):
                assert one["by"] == self.excluders[one["key"]], self.report("wrong excluder")

    def _note_effective_answers(self):
        """A task that has succeeded lists the votes that decided. Each is its user's latest answer."""
        if self.run.state("review") == "failed" and self.answers[-1][1] == "Reject":
            self.undetermined |= set(range(self.cleared_count, len(self.answers)))
        if self.run.state("review") != "success":
            return
        last_positions = {user: position for position, (user, _) in enumerate(self.answers)}
        self.effective |= {last_positions[vote["respondent"]["name"]] for vote in self.run.xcom("votes")}

    def _crash(self):
        # The worker dies after a number of API calls, or as soon as it has recorded the outcome.
        calls = self.random.choice((1, self.random.randrange(2, 16), None, None))
        known = self._outcomes()
        for ti in self.airflow.schedule(self.run.dag_id):
            is_killed = self.airflow.execute(ti, calls, kill_if=lambda: self._outcomes() > known)
            self.steps.append(f"worker killed after {calls or 'the outcome'}: {is_killed}")
            self.reached["crash"] += is_killed
            if is_killed and self.random.random() < 0.25:
                self.steps.append("the function will return other rows")
                self.rows = self._new_rows()
        self._resume()

    def _outcomes(self):
        query = (
            select(func.count()).select_from(Log).filter_by(dag_id=self.run.dag_id, event="handoff_outcome")
        )
        with create_session(scoped=False) as session:
            return session.scalar(query)

    def _interrupt(self):
        self.reached["unread answer"] += 1
        self._clear()

    def _clear(self):
        self.steps.append("clear")
        self.cleared_count = len(self.answers)
        if self.random.random() < 0.5:
            self.rows = self._new_rows()
        assert self.run.clear("review", include_downstream=True).is_success

    # -- Checks

    def report(self, problem):
        """Return a problem with the history that led to it."""
        return "\n".join([problem, *self.steps])

    def received(self):
        """Return the rows of each execution of ``pay``."""
        lists = (one["lines"] if self.shape == "list" else one for one in self.run.paid)
        return [[row.model_dump() if isinstance(row, Line) else row for row in rows] for rows in lists]

    def check(self):
        """Compare the workbook and the API with the model."""
        query = {"dag": self.run.dag_id}
        response = self.airflow.call("admin", "GET", "/handoff/history/export", params=query)
        sheets = read_sheets(io.BytesIO(response.content))
        decisions = self._from_api()
        in_sheet = records(sheets.get("Released rows", [[]]))
        by_decision = [list(rows) for _, rows in groupby(in_sheet, lambda row: row["Entry ID"])]
        in_api = [table["rows"] for one in decisions for table in one["tables"]]
        for where, found in (("workbook", by_decision), ("API", in_api)):
            assert [list(map(_exact, rows)) for rows in found] == self.received(), self.report(
                f"rows in {where}"
            )
        self._check_authors(decisions, sheets)
        self._check_counted(decisions)
        self._check_totals(sheets)
        self.reached["release"] += len(in_api)

    def _from_api(self):
        query = {"dag_id": self.run.dag_id, "full": True, "rows": True, "limit": self.random.choice((2, 100))}
        found = []
        while query.get("cursor", "") is not None:
            page = self.airflow.call("admin", "GET", "/handoff/v1/audit", params=query).json()
            assert page["incomplete"] == [], self.report(json.dumps(page["incomplete"]))
            found += page["entries"]
            query["cursor"] = page["next_cursor"]
        return found

    def _check_authors(self, decisions, sheets):
        in_api = [
            (one["who"], change["row"], change["action"], change["after"])
            for one in decisions
            for change in one["changes"]
            if change["column"] == "amount"
        ]
        assert list(map(_change_of, in_api)) == self.changes, self.report("changes in API")
        in_sheet = [
            (row.get("Approver"), row["Row"], row["Change"], row.get("After"))
            for row in records(sheets["Changes"])
            if row["Column"] == "amount"
        ]
        expected = self.changes
        if (
            self.run.airflow.task_instance(self.run.dag_id, "review")
            and self.run.state("review") == "pending"
        ):
            expected = expected[: len(in_sheet)]  # The History page does not list the open request.
        assert Counter(map(_change_of, in_sheet)) == Counter(expected), self.report("changes in workbook")
        calculated = [row for row in records(sheets["Changes"]) if row["Column"] == "twice"]
        assert not any("Approver" in row for row in calculated if row["Change"] in ("changed", "calculated"))

    def _check_counted(self, decisions):
        answers = [one for one in decisions if one["decision"] == "answer"]
        assert [one["who"] for one in answers] == [user for user, _ in self.answers], self.report("answers")
        for position, one in enumerate(answers):
            if one["outcome"] != "pending" and position not in self.undetermined:
                took_effect = position in self.effective
                assert one["counted"] == took_effect, self.report(
                    f"answer {position} is {one['counted']}, {one['outcome']}"
                )
                self.reached["counted" if took_effect else "void"] += 1

    def _check_totals(self, sheets):
        about = dict(sheets["About"])
        rows = [row for rows in self.received() for row in rows]
        assert about.get("Released rows: rows", 0) == len(rows), self.report("row count")
        assert not {"Incomplete", "Truncated decisions"} & set(about), self.report(str(about))
        expected = Counter()
        for release in self.received():
            total = functools.reduce(_EXACT.add, (row["amount"] for row in release))
            expected[len(release), total if self.shape in ("table", "models") else None] += 1
        exported = Counter()
        for line in records(sheets.get("Releases", [])):
            exported[line["Rows"], Decimal(str(line["Sum"])) if "Sum" in line else None] += 1
        assert exported == expected, self.report("control totals")


def _exact(row):
    numbers = {name: Decimal(str(row[name])) for name in ("amount", "twice") if name in row}
    return {"id": row["id"], **numbers}


def _change_of(line):
    who, row, action, after = line
    return who, row, Decimal(str(after)) if action == "changed" else action
