"""What would go wrong after an answer is found before the request opens, or works."""

from __future__ import annotations

import csv
import json
import sys
from typing import Annotated

import pytest
from airflow.sdk import DAG, task
from airflow.sdk.log import mask_secret
from dev.harness import SUSPENDED, build_event
from pydantic import BaseModel, Field, field_validator
from tests.unit.results.approvals import Approval
from typing_extensions import TypeAliasType, TypedDict

from airflow_handoff.decorators import Question
from airflow_handoff.hitl.delivery.callback import RECEIVED
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalOperator, HITLEntryOperator

needs_python_3_14 = pytest.mark.skipif(sys.version_info < (3, 14), reason="It is new in Python 3.14.")
Quantity = Annotated[int, Field(le=5)]
Limited = TypeAliasType("Limited", Quantity)


class Order(TypedDict):
    """A result whose limit is in its annotation."""

    quantity: Quantity


class AliasedOrder(TypedDict):
    """The same, with an alias for the field."""

    quantity: Limited


Result = TypeAliasType("Result", Order)


@pytest.mark.parametrize("returns", [Order, Result, Result | Question, AliasedOrder, dict[str, Quantity]])
def test_limits_apply_behind_an_alias(driver, returns):
    """A ``type`` statement creates the same objects."""
    approval = Approval(driver, {"quantity": 3}, returns, edit=True)
    assert "5" in approval.approve(quantity=30).refusal
    assert approval.approve(quantity=4).released == {"quantity": 4}


@pytest.mark.parametrize(
    ("result", "problem"),
    [("A, B", "got str"), (None, "got NoneType"), (list(range(1025)), "max_map_length"), (["A"], None)],
)
def test_result_must_fit_a_later_expand(driver, result, problem):
    """Airflow would find that only after the approval."""
    with DAG("d"):
        request = task.approval(task_id="review", body="Pay?")(lambda: Question(result=result))()
        task(task_id="pay")(lambda item: None).expand(item=request)
    outcome = driver.start(request.operator)
    assert outcome.state == ("failed" if problem else SUSPENDED)
    assert (problem or "None") in str(outcome.error)


def load_dag(tmp_path, monkeypatch, source):
    """Import a Dag file that has no ``from __future__ import annotations``."""
    name = tmp_path.name
    imports = (
        "from typing import TYPE_CHECKING\nfrom airflow.sdk import DAG, task\n"
        "from pydantic import BaseModel\n"
        "from airflow_handoff.operators.hitl import ApprovalOperator\n"
        "if TYPE_CHECKING:\n    from airflow.sdk import Context\n"
    )
    (tmp_path / f"{name}.py").write_text(imports + source)
    monkeypatch.syspath_prepend(tmp_path)
    module = __import__(name)
    module.dag.resolve_template_files()
    return module


LATER_MODEL = """
class Invoice(BaseModel):
    line: Line

@task.approval
def review() -> Invoice:
    return Invoice(line=Line(amount=3))

received = []
with DAG("d") as dag:
    task(task_id="pay")(lambda line: received.append(line))(review()["line"])

class Line(BaseModel):
    amount: int
"""
CHECKED_ANNOTATIONS = """
def is_small(context: Context) -> bool:
    return False

def rewrite(context: Context, comment: str):
    from airflow_handoff.decorators import Question
    return Question(subject="Pay less?")

with DAG("d") as dag:
    ApprovalOperator(task_id="ask", subject="Pay?", approve_if=is_small, revise=rewrite)
"""


@needs_python_3_14
def test_field_keeps_a_class_that_is_defined_later(driver, tmp_path, monkeypatch):
    """It arrived as a dictionary."""
    module = load_dag(tmp_path, monkeypatch, LATER_MODEL)
    assert driver.answer(module.dag.get_task("review"), "Approve").state == "success"
    assert driver.start(module.dag.get_task("pay")).state == "success"
    assert module.received == [module.Line(amount=3)]


@needs_python_3_14
def test_annotation_for_type_checkers_is_not_evaluated(driver, tmp_path, monkeypatch):
    """The rule does not approve, and the rejection starts another round."""
    request = load_dag(tmp_path, monkeypatch, CHECKED_ANNOTATIONS).dag.get_task("ask")
    assert driver.answer(request, "Reject", comment="Too much").state == SUSPENDED
    assert driver.supervisor.row.subject == "Pay less?"


@needs_python_3_14
@pytest.mark.parametrize("name", ["subject", "body"])
def test_template_string_is_refused(driver, name):
    """Approvers would see its ``repr``."""
    text = eval('t"Pay {420}?"')
    with DAG("d"):
        request = ApprovalOperator(task_id="ask", **{"subject": "Pay?", name: text})
    assert "f-string" in str(driver.start(request).error)
    assert "f-string" in Approval(driver, lambda: Question(result=1, **{name: text})).problem


ERRORS = {
    "quote": csv.Error("field larger than field limit (131072)"),
    "excel": UnicodeDecodeError("utf-8", b"\xfc", 0, 1, "invalid start byte"),
    "secret": ValueError("cannot reach postgres://reports:made-up%40word@db"),
}


class Upload(BaseModel):
    """Its validator raises the error that it is given."""

    rows: str

    @field_validator("rows")
    @classmethod
    def read_rows(cls, name):
        """Stand for code that reads a file."""
        mask_secret("made-up@word")
        raise ERRORS[name]


@pytest.mark.parametrize(
    ("name", "words"), [("quote", "quotation mark"), ("excel", '"CSV UTF-8"'), ("secret", "reports:***@db")]
)
def test_error_of_a_validator_asks_again_in_plain_words(driver, name, words):
    """It has no secret either."""
    with DAG("d"):
        request = task.hitl_entry(task_id="upload", form=Upload)(lambda: None)().operator
    outcome = driver.answer(request, "OK", rows=name)
    assert outcome.state == SUSPENDED
    assert words in outcome.handoff["refused"][0]["reasons"][0]


class Account(BaseModel):
    """A row with a column whose name is not sensitive."""

    user: str
    pin: str = Field(json_schema_extra={"format": "password"})


@pytest.mark.parametrize("edit", [False, ["pin"]])
def test_password_column_is_masked(driver, edit):
    """The next task still gets its value."""
    approval = Approval(driver, [Account(user="ada", pin="4711")], list[Account], row_key="user", edit=edit)
    assert approval.shown == [{"user": "ada", "pin": "***"}]
    changes = {"row_changes": {"ada": {"pin": "0815"}}} if edit else {}
    assert approval.approve(**changes).released[0].pin == ("0815" if edit else "4711")
    assert approval.recorded[0]["pin"].startswith("***")


@pytest.mark.parametrize("edit", [False, True])
def test_summary_for_lineage_has_no_result(driver, edit):
    """A plain task's result is not in its lineage either."""
    approval = Approval(driver, {"iban": "DE-4711"}, edit=edit)
    summaries = [approval.outcome.task.hitl_summary, approval.approve().outcome.task.hitl_summary]
    assert "4711" not in json.dumps(summaries)
    assert summaries[-1]["chosen_options"] == ["Approve"]


def test_summary_for_lineage_has_a_form_but_no_payload(driver):
    """The standard provider reports forms too."""
    with DAG("d"):
        callback = ExternalCallbackOperator(task_id="job", manual=True)
        entry = HITLEntryOperator(task_id="entry", subject="Which?", params={"iban": "DE-4711"})
    event = build_event(RECEIVED, status="success", payload={"iban": "DE-4711"})
    finished = driver.resume(callback, driver.start(callback), event)
    assert (finished.state, "4711" in json.dumps(finished.task.hitl_summary)) == ("success", False)
    assert driver.answer(entry, "OK", iban="DE-4711").task.hitl_summary["params_input"] == {"iban": "DE-4711"}
