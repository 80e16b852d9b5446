"""The Dag of a plan, and the data that it reads anew in every process."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import partial

from airflow.sdk import DAG, Param, task
from tests.model.retries.plans import APPROVALS

from airflow_handoff.decorators import Question, ask, once
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators import hitl

TIMEOUT = timedelta(days=1)
ASSIGNEES = ("ada", "bob", "cleo")
INVOICES = (1, 2, 3)
#: The item of a mapped approval that the history is about. The other is approved by its rule.
MAP_INDEX = 1


@dataclass
class World:
    """What the Dag reads, and what it does.

    :param continues: whether a timeout approves or chooses *default*.
    :param limit: the largest amount that the validator accepts.
    :param raising: the hooks that raise the next time they are called.
    :param asking: the invoice of the latest ``ask()`` call.
    :param respondents: who has answered for each invoice, or ``None`` for the defaults.
    :param work: the item, option and amount of each piece of work that has run.
    :param model_calls: how often the model was called. Each draft has the number of its call.
    :param released_draft: the draft that the latest work has received.
    """

    rule: bool = False
    subject: int = 0
    body: int = 0
    revision: int = 0
    amount: int = 100
    limit: int = 1000
    assignees: tuple[str, ...] = ASSIGNEES
    quorum: int | str = 1
    rejections: int = 1
    options: tuple[str, ...] = ("pay", "hold", "archive")
    default: str = "pay"
    continues: bool = True
    due_date: datetime = field(default_factory=lambda: datetime.now(UTC) + TIMEOUT)
    raising: set[str] = field(default_factory=set)
    asking: int | None = None
    respondents: dict = field(default_factory=dict)
    work: list[tuple] = field(default_factory=list)
    model_calls: int = 0
    released_draft: str | None = None

    def change(self, name, choose, last_user):
        """Change one input. Most can return to an earlier value."""
        match name:
            case "rule":
                self.rule = not self.rule
            case "subject" | "body" | "revision":
                setattr(self, name, (getattr(self, name) + 1) % 3)
            case "amount":
                self.amount = 220 - self.amount
            case "validator":
                self.limit = 1080 - self.limit
            case "assignees":
                has_left = len(self.assignees) < len(ASSIGNEES)
                self.assignees = tuple(user for user in ASSIGNEES if has_left or user != last_user)
            case "quorum":
                self.quorum = choose.choice([quorum for quorum in (1, 2, "all") if quorum != self.quorum])
            case "rejections":
                self.rejections = 3 - self.rejections
            case "options":
                self.options = ("pay", "hold") if "archive" in self.options else ("pay", "hold", "archive")
            case "defaults":
                self.continues = not self.continues or choose.random() < 0.5
                self.default = choose.choice(("pay", "hold"))

    def call_model(self):
        """Return a draft that no other call returns, or fail in one of four calls."""
        self.model_calls += 1
        if self.model_calls % 4 == 3:
            raise ConnectionError("429 Too Many Requests")
        return f"[draft {self.model_calls}]"

    def raise_if_told(self, name, *_):
        """Fail once."""
        if name in self.raising:
            self.raising.remove(name)
            raise ConnectionError(name)


def build_dag(dag_id, plan, world):
    """Build the Dag, as each process does."""
    arguments = {
        "task_id": "ask",
        "retries": 50,
        "retry_delay": timedelta(0),
        "assigned_users": list(world.assignees),
        "response_timeout": world.due_date if plan.features["due_date"] else TIMEOUT,
        "pre_execute": partial(world.raise_if_told, "pre_execute"),
    }
    if plan.features["notifies"]:
        arguments["notifiers"] = [RequestMail(addresses={name: f"{name}@example.org" for name in ASSIGNEES})]
    with DAG(dag_id) as dag:
        if plan.shape == "ask":
            _add_conversation(plan, world, arguments)
        elif plan.shape in APPROVALS:
            _add_approval(plan, world, arguments | _list_approval_arguments(plan, world))
        else:
            _add_choice(plan, world, arguments)
    return dag


def _subclass(operator, world):
    """Airflow ignores an error in the argument ``post_execute``, but not in the method."""

    class Checked(operator):
        def validate_params_input(self, params_input):
            if params_input["amount"] > world.limit:
                raise ValueError("The amount is above the limit.")

        def post_execute(self, context, result=None):
            world.raise_if_told("post_execute")
            super().post_execute(context, result)

    return Checked


def _describe_question(world):
    return {"subject": f"Pay? ({world.subject})", "body": f"As of {world.body} o'clock"}


def _build_draft(plan, world, **fields):
    if plan.features.get("model"):
        draft = world.call_model()
        fields["subject"] += f" {draft}"
        if "result" in fields:
            fields["result"]["draft"] = draft
    return Question(**fields)


def _list_approval_arguments(plan, world):
    if not plan.features["policy"]:
        return {"defaults": "Approve" if world.continues else "Reject"}

    def revise(context, comment):
        world.raise_if_told("own_code")
        result = {} if plan.shape == "operator" else {"result": {"amount": world.amount - 5}}
        subject = f"Revised: {context['task'].subject} ({world.revision})"
        return _build_draft(plan, world, subject=subject, **result)

    arguments = {
        "approve_if": lambda context: world.rule or context["ti"].map_index == 0,
        "on_timeout": "auto_approve" if world.continues else "reject",
        "required_approvals": world.quorum,
        "required_rejections": world.rejections,
    }
    max_rounds = 3 if plan.features.get("model") else 2
    return arguments | ({"revise": revise, "max_rounds": max_rounds} if plan.features["revises"] else {})


def _add_approval(plan, world, arguments):
    @task
    def pay(result, ti=None):
        if result.get("item", MAP_INDEX) == MAP_INDEX:
            world.released_draft = result.get("draft")
            world.work.append((None, "Approve", result.get("params_input", result)["amount"]))

    def propose(item=MAP_INDEX):
        return _build_draft(
            plan, world, **_describe_question(world), result={"amount": world.amount, "item": item}
        )

    if plan.shape == "operator":
        params = {"amount": Param(world.amount, type="integer")}
        operator = _subclass(hitl.ApprovalOperator, world)
        pay(operator(**_describe_question(world), params=params, **arguments).output)
        return
    review = task.approval(edit=["amount"], **arguments)(propose)
    if plan.shape == "mapped" and plan.features["policy"]:
        pay.expand(result=review.expand(item=[0, MAP_INDEX]))
    else:
        pay(review())


def _add_choice(plan, world, arguments):
    arguments |= {"options": list(world.options), "params": {"amount": Param(world.amount, type="integer")}}
    if world.continues:
        arguments["defaults"] = world.default
        if plan.features["policy"]:
            arguments["approve_if"] = lambda context: world.rule
    operator = _subclass(hitl.HITLBranchOperator if plan.shape == "branch" else hitl.HITLOperator, world)
    answer = operator(**_describe_question(world), **arguments).output

    def act(answer, ti=None):
        option = ti.task_id if plan.shape == "branch" else answer["chosen_options"][0]
        world.work.append((None, option, answer["params_input"]["amount"]))

    for name in ("pay", "hold", "archive") if plan.shape == "branch" else ("pay",):
        task(task_id=name)(act)(answer)


def _add_conversation(plan, world, arguments):
    features = plan.features

    def pay(number, amount):
        world.raise_if_told("own_code")
        world.work.append((number, "Approve", amount))

    @task.asking(strict=features["strict"], **arguments)
    def settle():
        paid = {number for number, _, _ in world.work} if features["paid_leave"] else ()
        for number in [number for number in INVOICES if number not in paid]:
            supplier = "Acme" if features["equal_text"] and number < 3 else f"Supplier {number}"
            world.asking = number
            try:
                answer = ask(
                    f"Pay? ({world.subject})",
                    name=f"invoice {number}" if features["named"] else None,
                    body=f"{supplier}, as of {world.body} o'clock",
                    options=["Approve", "Reject"],
                    form={"amount": Param(world.amount, type="integer")},
                    defaults="Approve" if world.continues else None,
                )
            except hitl.HumanTimeout:
                continue
            world.respondents[number] = answer.respondent
            if answer.choice == "Approve":
                once(f"pay {number}", partial(pay, number, answer.form["amount"]))
        world.raise_if_told("post_execute")

    settle()
