"""Work gets the value that was decided, and no Dag is refused in which it does."""

from __future__ import annotations

from dataclasses import dataclass
from decimal import Decimal
from types import SimpleNamespace

import pytest
from airflow.providers.standard.operators.bash import BashOperator
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.providers.standard.operators.trigger_dagrun import TriggerDagRunOperator
from airflow.sdk import DAG, Asset, BaseNotifier, ObjectStoragePath, Param, task
from dev.harness import SUSPENDED, build_event, mock_supervisor
from pydantic import BaseModel, computed_field, model_validator

from airflow_handoff._schema.keys import Call
from airflow_handoff.decorators import Question
from airflow_handoff.findings import ignore_findings
from airflow_handoff.hitl import KEEP_TOTALS_KEY
from airflow_handoff.operators.hitl import ApprovalOperator

INVOICE = {"to": "Mira", "amount": 420}
ROWS = [{"id": 1, "amount": 100.50}, {"id": 2, "amount": 200.25}]
BATCH = {"rows": ROWS, "total": 300.75}
EXCLUSION = {"excluded_rows": {"1": "Disputed"}}
TABLE = {"row_key": "rows.id", "allow_exclude": True}
DRAFT = "Dear Mira, your refund is on its way."
NEW_DRAFT = "Hello Mira, we are sorry."


@pytest.fixture
def driver():
    with mock_supervisor() as driver:
        yield driver


@task
def pay(*values):
    return None


@task
def book(*values):
    return None


@task
def source():
    return None


class Invoice(BaseModel):
    to: str
    amount: int

    @computed_field
    def gross(self) -> int:
        return 2 * self.amount

    @computed_field
    def is_large(self) -> bool:
        return self.amount > 100


class Row(BaseModel):
    id: int
    amount: Decimal


class Batch(BaseModel):
    rows: list[Row]
    total: Decimal = Decimal(0)

    @model_validator(mode="after")
    def add_up(self):
        self.total = sum(row.amount for row in self.rows)
        return self


@dataclass
class Mail:
    template_fields = ("text",)
    text: str


class Post(BaseNotifier):
    template_fields = ("text",)

    def __init__(self, text):
        super().__init__()
        self.text = text

    def notify(self, context):
        pass


def review(value, *inputs, **arguments):
    def function(*inputs):
        return value

    if isinstance(value, BaseModel):
        function.__annotations__["return"] = type(value)
    arguments.setdefault("edit", "revise" not in arguments and "row_key" not in arguments)
    return task.approval(task_id="ask", **arguments)(function)(*inputs)


def build_request(driver, build, upstream=None, **dag_arguments):
    with DAG("d", **dag_arguments) as dag:
        build()
    driver.supervisor.xcoms["source", -1, "return_value"] = upstream
    return dag.get_task("ask")


def list_reasons(outcome):
    assert outcome.state == SUSPENDED, outcome.error
    return outcome.handoff["refused"][-1]["reasons"]


# -- A correction that nothing reads


def read_in_bash_function():
    result = review(INVOICE)
    result >> task.bash(lambda: f"pay {result['amount']}", task_id="pay")()


def read_in_callback():
    result = review(INVOICE)
    result >> pay.override(on_success_callback=Post(f"{result['amount']}"))(420)


def read_through(wrap):
    return lambda: (result := review(INVOICE)) >> pay(wrap(result))


def run_command(command):
    return lambda: review(INVOICE) >> BashOperator(task_id="pay", bash_command=command)


ARRIVES = {
    "key": lambda: pay(review(INVOICE)["amount"]),
    "diff": lambda: pay(review(INVOICE)["diff"]),
    "f-string": read_through(lambda result: f"pay {result['amount']}"),
    "path": read_through(lambda result: ObjectStoragePath(f"file:///data/{result['amount']}")),
    "object with templates": read_through(lambda result: Mail(f"{result['amount']}")),
    "nested object": read_through(lambda result: SimpleNamespace(env=[SimpleNamespace(value=f"{result}")])),
    "included file": run_command("{% include 'pay.txt' %}"),
    "template file": run_command("pay.sh"),
    "macro of a plugin": run_command("pay {{ macros.acme.amount() }}"),
    "pulled key": run_command("pay {{ ti.xcom_pull('ask')['amount'] }}"),
    "returned template": read_in_bash_function,
    "callback": read_in_callback,
    "other Dag": lambda: review(INVOICE) >> TriggerDagRunOperator(task_id="pay", trigger_dag_id="other"),
    "computed field": lambda: pay(review(Invoice(**INVOICE))["gross"]),
    "computed field that stays": lambda: pay(review(Invoice(**INVOICE))["is_large"]),
    "mapped task": lambda: pay.override(task_id="each")(review(INVOICE).map(str)),
    "asset": lambda: pay(review(INVOICE, outlets=[Asset("invoices")])["to"]),
    "only a report": lambda: pay.override(trigger_rule="all_done")(review(INVOICE)["outcome"]),
    "a task that sends the report": lambda: book(
        pay.override(trigger_rule="all_done")(review(INVOICE)["outcome"])
    ),
    "only an end marker": lambda: review(INVOICE) >> EmptyOperator(task_id="end"),
    "only a rejection's branch": lambda: review(INVOICE, on_reject="branch:pay") >> pay(420),
    "silenced": lambda: pay(ignore_findings(review(INVOICE), "uncorrected-input")["to"]),
}


@pytest.mark.parametrize("name", ARRIVES)
def test_correction_that_may_be_read_is_accepted(driver, name):
    outcome = driver.answer(build_request(driver, ARRIVES[name]), "Approve", amount=399)
    assert outcome.state == "success", outcome.error
    assert driver.supervisor.xcom("ask", "diff")["amount"]["after"] == 399


def test_macro_of_the_dag_may_read_a_correction(driver):
    macros = {"amount": lambda context: context["ti"].xcom_pull(context["task"].upstream_task_ids)}
    request = build_request(driver, run_command("pay {{ amount(1) }}"), user_defined_macros=macros)
    assert driver.answer(request, "Approve", amount=399).state == "success"


def read_only_after_rejection():
    result = review(INVOICE, on_reject="branch:book")
    return book(result), pay(result["to"])


LOST = {
    "other key": lambda: pay(review(INVOICE)["to"], 420),
    "other key in an f-string": read_through(lambda result: f"pay {result['to']}"),
    "other key in a template": run_command("pay {{ ti.xcom_pull('ask', key='to') }}"),
    "other field of a model": lambda: pay(review(Invoice(**INVOICE))["to"]),
    "reader on the rejection's branch": read_only_after_rejection,
    "work that runs anyway": lambda: pay.override(trigger_rule="all_done")(review(INVOICE)["to"]),
}


@pytest.mark.compat
@pytest.mark.parametrize("name", LOST)
def test_correction_of_a_key_that_nothing_reads_is_not_accepted(driver, name):
    request = build_request(driver, LOST[name])
    refused = driver.answer(request, "Approve", amount=399)
    assert list_reasons(refused) == [
        "field 'amount': the next steps would not get this correction. Undo it, or reject the request."
    ]
    assert driver.supervisor.xcom("ask") is None
    assert driver.answer(request, "Reject", suspended=refused, amount=399).state == "success"


def test_each_corrected_key_is_judged_by_itself(driver):
    request = build_request(driver, lambda: pay(review(Invoice(**INVOICE))["gross"]))
    (reason,) = list_reasons(driver.answer(request, "Approve", amount=399, to="Noor"))
    assert reason.startswith("field 'to': ")


def test_nested_keys_are_judged_by_themselves(driver):
    request = build_request(driver, lambda: pay(review({"deposit": INVOICE})["deposit"]["to"]))
    refused = driver.answer(request, "Approve", deposit={"to": "Noor", "amount": 399})
    assert [reason.partition(":")[0] for reason in list_reasons(refused)] == ["field 'deposit.amount'"]
    assert driver.answer(request, "Approve", deposit={"to": "Noor", "amount": 420}).state == "success"


def test_exclusion_that_nothing_reads_is_not_accepted(driver):
    request = build_request(driver, lambda: pay(review({**BATCH, "name": "May"}, **TABLE)["name"]))
    assert "changes to the rows" in list_reasons(driver.answer(request, "Approve", **EXCLUSION))[0]


def test_silencing_the_finding_frees_a_pending_request(driver):
    pending = driver.start(build_request(driver, LOST["other key"]))
    silenced = build_request(driver, ARRIVES["silenced"])
    assert driver.answer(silenced, "Approve", suspended=pending, amount=399).state == "success"


# -- Work that takes the old value


def take_input_beside_a_reader(value, take=lambda shared, result: pay(shared), **arguments):
    def build():
        shared = source()
        result = review(value, shared, **arguments)
        book(result)
        result >> take(shared, result)

    return build


@pytest.mark.parametrize(
    ("upstream", "take"),
    [
        (420, lambda shared, result: pay(shared)),
        (420, lambda shared, result: pay(result["to"], shared)),
        (420, lambda shared, result: pay(f"pay {shared}")),
        (420, lambda shared, result: task(lambda ti: ti.xcom_pull("source"), task_id="pay")()),
        ({"amount": 420}, lambda shared, result: pay(shared)),
        ([420, 7], lambda shared, result: task(lambda x: x, task_id="pay").expand(x=shared)),
    ],
    ids=["argument", "beside another key", "f-string", "pulled", "record", "mapped"],
)
def test_correction_is_not_accepted_if_work_takes_the_old_value(driver, upstream, take):
    request = build_request(driver, take_input_beside_a_reader(INVOICE, take), upstream)
    assert list_reasons(driver.answer(request, "Approve", amount=399))[0].startswith("field 'amount': ")
    assert driver.answer(request, "Approve", to="Noor").state == "success"


@pytest.mark.parametrize(
    ("upstream", "take"),
    [
        (4711, lambda shared, result: pay(shared)),
        (420, lambda shared, result: pay(shared, result)),
        (420, lambda shared, result: pay(result) >> pay.override(task_id="archive")(shared)),
        ({"id": 7, "amount": 420}, lambda shared, result: pay("{{ ti.xcom_pull('source')['id'] }}")),
    ],
    ids=["ID", "comparison", "after a reader", "other key"],
)
def test_work_can_take_an_input_on_purpose(driver, upstream, take):
    request = build_request(driver, take_input_beside_a_reader(INVOICE, take), upstream)
    assert driver.answer(request, "Approve", amount=399).state == "success"


@task(task_id="side")
def read_amount(invoice):
    return invoice["amount"]


@task(task_id="side")
def read_id(invoice):
    return invoice["id"]


def convert_twice(shared):
    return read_amount(book.override(task_id="first")(shared))


@pytest.mark.parametrize(
    ("upstream", "compute", "computed", "is_lost"),
    [
        (420, read_amount, 42000, True),
        (420, read_amount, 499.8, True),
        (420, read_amount, "420.00", True),
        (420, convert_twice, 42000, True),
        ({"id": 7, "amount": 420}, read_amount, 42000, True),
        (420, read_id, 4711, False),
        (420, read_id, "1712345678.1234", False),
        (420, read_id, {"id": 7, "opened_at": 0.5}, False),
        ({"id": 42, "amount": 420}, read_id, 42, False),
        (7, read_amount, 0.5, False),
    ],
    ids=[
        "cents",
        "tax",
        "text",
        "twice",
        "field",
        "ticket",
        "message",
        "record",
        "other field",
        "other input",
    ],
)
def test_old_value_can_reach_work_through_other_tasks(driver, upstream, compute, computed, is_lost):
    build = take_input_beside_a_reader(INVOICE, lambda shared, result: pay(compute(shared)))
    request = build_request(driver, build, upstream)
    driver.supervisor.xcoms["side", -1, "return_value"] = computed
    assert driver.answer(request, "Approve", amount=399).state == (SUSPENDED if is_lost else "success")


@pytest.mark.compat
def test_nobody_is_asked_if_work_takes_all_of_an_editable_result_from_an_input(driver):
    outcome = driver.start(build_request(driver, take_input_beside_a_reader(INVOICE), INVOICE))
    assert (outcome.state, driver.supervisor.list_messages("CreateHITLDetailPayload")) == ("failed", [])
    assert "pay takes the input of ask" in str(outcome.error)


@pytest.mark.parametrize("shared", [420, "{{ params.amount }}"])
def test_shared_constant_is_an_old_value_too(driver, shared):
    def build():
        result = review(INVOICE, shared)
        result >> [book(result), pay(shared)]

    request = build_request(driver, build, params={"amount": Param(420)})
    assert list_reasons(driver.answer(request, "Approve", amount=399))


@pytest.mark.parametrize(("is_cleared", "state"), [(False, SUSPENDED), (True, "failed")])
@pytest.mark.parametrize(
    "build",
    [lambda: review(INVOICE) >> pay(420), take_input_beside_a_reader(INVOICE)],
    ids=["unread", "input"],
)
def test_retry_of_a_pending_request_skips_the_checks_before_asking(driver, build, is_cleared, state):
    request = build_request(driver, build, INVOICE)
    driver.try_number = 2
    last_opening = {"try_number": 1, "is_open": True, "is_cleared": is_cleared, "shown": None}
    driver.supervisor.xcoms["ask", -1, Call.LAST_OPENING] = last_opening
    assert driver.start(request).state == state


# -- Totals


@pytest.mark.compat
@pytest.mark.parametrize("take", [lambda result: result, lambda result: result["total"]], ids=["all", "key"])
def test_outdated_total_needs_the_word_of_the_approver(driver, take):
    request = build_request(driver, lambda: pay(take(review(BATCH, **TABLE))))
    asked = driver.answer(request, "Approve", **EXCLUSION)
    assert list_reasons(asked) == [
        "Total is 300.75, but the rows now add up to 200.25. Confirm that it stays."
    ]
    confirmed = driver.answer(
        request, "Approve", suspended=asked, **EXCLUSION, **{KEEP_TOTALS_KEY: ["total"]}
    )
    assert (confirmed.state, driver.supervisor.xcom("ask")["total"]) == ("success", 300.75)
    assert driver.supervisor.xcom("ask", "handoff")["answer"]["kept_totals"] == ["total"]


@pytest.mark.parametrize("key", ["total", "rows"])
def test_approver_can_correct_the_total(driver, key):
    request = build_request(driver, lambda: pay(review(BATCH, edit=True, **TABLE)[key]))
    assert driver.answer(request, "Approve", total=200.25, **EXCLUSION).state == "success"


@pytest.mark.parametrize(
    ("value", "arguments", "correction"),
    [
        (BATCH, {"edit": True, **TABLE}, {"row_changes": {"1": {"amount": 90}}}),
        (BATCH, {}, {"rows": ROWS[1:]}),
        ({"rows": ROWS, "summary": {"net": Decimal("300.75")}}, TABLE, EXCLUSION),
        ({"rows": ROWS[:1], "total": 100.5}, TABLE, EXCLUSION),
        ({"rows": [{"id": 1, "amount": 0.1}, {"id": 2, "amount": 0.2}], "due": 0.1 + 0.2}, TABLE, EXCLUSION),
    ],
    ids=["cell", "list in the form", "nested decimal", "one row", "to the cent"],
)
def test_total_is_found(driver, value, arguments, correction):
    request = build_request(driver, lambda: pay(review(value, **arguments)))
    assert "but the rows now add up to" in list_reasons(driver.answer(request, "Approve", **correction))[0]


@pytest.mark.parametrize(
    "build",
    [
        lambda: pay(review(BATCH, **TABLE)["rows"]),
        lambda: pay(review({"rows": [{"id": 1, "amount": 420}], "limit": 420}, **TABLE)),
        lambda: pay(review({"rows": ROWS, "batch": 3}, **TABLE)),
        lambda: pay(review(Batch(rows=ROWS), **TABLE)),
        lambda: pay(ignore_findings(review(BATCH, **TABLE), "uncorrected-input")),
        lambda: review(BATCH, **TABLE),
    ],
    ids=["only the rows are read", "limit", "sum of the keys", "recalculated", "silenced", "no work"],
)
def test_other_numbers_need_no_confirmation(driver, build):
    request = build_request(driver, build)
    pending = driver.start(request)
    assert pending.handoff["result"]["totals"] == []
    assert driver.answer(request, "Approve", suspended=pending, **EXCLUSION).state == "success"


def test_asking_about_a_total_is_no_invalid_answer(driver, monkeypatch):
    monkeypatch.setattr("airflow_handoff._request.runner.MAX_INVALID_ANSWERS", 1)
    request = build_request(driver, lambda: pay(review(BATCH, **TABLE)))
    assert driver.answer(request, "Approve", **EXCLUSION).state == SUSPENDED
    assert driver.answer(request, "Approve", **{KEEP_TOTALS_KEY: "total"}).state == "failed"


# -- Revisions


def ask_about_draft(take, body=lambda draft: draft, revision=None, **arguments):
    def build():
        draft = source()
        question = revision or Question(body=body(NEW_DRAFT))
        arguments.update(subject="Send?", body=body(draft), revise=lambda context, comment: question)
        approval = ApprovalOperator(task_id="ask", **arguments)
        draft >> approval >> take(draft, approval)

    return build


def request_changes(driver, request):
    return driver.resume(request, driver.start(request), build_event("Reject", comment="Apologize."))


@pytest.mark.compat
@pytest.mark.parametrize(
    "build",
    [
        ask_about_draft(lambda draft, approval: pay(draft)),
        ask_about_draft(lambda draft, approval: pay(draft, approval.output)),
        ask_about_draft(lambda draft, approval: pay(draft), lambda draft: f"Send? {draft}"),
        ask_about_draft(lambda draft, approval: pay(draft), lambda draft: f"{'Read this. ' * 9}{draft}"),
    ],
    ids=["body", "beside the answer", "most of the body", "after an introduction"],
)
def test_revision_fails_if_work_takes_the_replaced_draft(driver, build):
    outcome = request_changes(driver, build_request(driver, build, DRAFT))
    assert outcome.state == "failed"
    assert all(text in str(outcome.error) for text in ("pay takes the draft", "@task.approval"))


@pytest.mark.parametrize(
    ("build", "upstream"),
    [
        (
            ask_about_draft(lambda ticket, approval: pay(ticket), lambda ticket: f"Close ticket {ticket}?"),
            "T-1",
        ),
        (ask_about_draft(lambda draft, approval: pay(draft), revision=Question(subject="Now?")), DRAFT),
        (ask_about_draft(lambda draft, approval: ignore_findings(pay(draft), "uncorrected-input")), DRAFT),
    ],
    ids=["ID", "same draft", "silenced"],
)
def test_revision_of_an_operator_continues_otherwise(driver, build, upstream):
    assert request_changes(driver, build_request(driver, build, upstream)).handoff["round"] == 2


@pytest.mark.parametrize(("upstream", "state"), [(4711, SUSPENDED), (DRAFT, "failed")], ids=["ID", "draft"])
def test_values_tell_a_draft_from_an_id(driver, upstream, state):
    build = take_input_beside_a_reader(DRAFT, revise=lambda context, comment: Question(result=NEW_DRAFT))
    assert request_changes(driver, build_request(driver, build, upstream)).state == state


@pytest.mark.parametrize(
    ("computed", "state"), [("T-1", SUSPENDED), (f"<p>{DRAFT}</p>", "failed")], ids=["ID", "page"]
)
def test_replaced_draft_can_reach_work_through_another_task(driver, computed, state):
    request = build_request(driver, ask_about_draft(lambda draft, approval: pay(read_id(draft))), DRAFT)
    driver.supervisor.xcoms["side", -1, "return_value"] = computed
    assert request_changes(driver, request).state == state
