"""``request["key"]`` reaches the next task, whatever the function's annotation."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date, time
from decimal import Decimal

import pytest
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, task, task_group
from dev.harness import SUSPENDED
from pydantic import BaseModel, Field, SecretStr

from airflow_handoff._request.template_keys import find_pulled_keys
from airflow_handoff._results import outputs
from airflow_handoff.compat import comms
from airflow_handoff.decorators import Question, ask
from airflow_handoff.operators.hitl import ApprovalOperator, HITLOperator

MISSING = "XComNotFound"


class Address(BaseModel):
    """Only the model around it is in an annotation."""

    city: str = "Oslo"


class Order(BaseModel):
    """Has fields that Airflow can store only inside a model, and some that it must not."""

    net_amount: Decimal = Field(Decimal("12.50"), alias="netAmount")
    due: date = date(2027, 1, 15)
    at: time = time(9, 30)
    note: str | None = None
    addresses: list[Address] = [Address()]
    margin: int = Field(3, exclude=True)
    pin: SecretStr = SecretStr("1234")


@dataclass
class Total:
    """A float would lose its last digit."""

    amount: Decimal


def review(result, returns=Question, **arguments):
    """Return a function that adds an approval to a Dag."""

    def compute():
        return Question(result=result)

    compute.__annotations__ = {"return": returns}
    return task.approval(**arguments)(compute)


def read_keys(driver, add_request, names, option="Approve", **values):
    """Answer a request, and return what a task receives for each key, or the name of its error."""
    received = []
    with DAG("d"):
        request = add_request()
        use = task(task_id="use")(lambda value: received.append(value))
        readers = [use(request[name]).operator for name in names.split()]
    outcome = driver.start(request.operator)
    if outcome.state == SUSPENDED:
        outcome = driver.answer(request.operator, option, suspended=outcome, **values)
    assert outcome.state == "success" or option == "Reject", outcome.error
    for reader in readers:
        if error := driver.start(reader).error:
            received.append(type(error).__name__)
    return received


@pytest.mark.compat
@pytest.mark.parametrize("annotation", [Question, dict | Question, dict | None], ids=str)
def test_the_corrected_value_of_a_key_arrives(driver, annotation):
    """A null is no missing key, and keys that no task takes are not pushed."""
    request = review({"path": "a.csv", "note": None, "rows": 7}, annotation, edit=["path"])
    assert read_keys(driver, request, "path note paht", path="b.csv") == ["b.csv", None, MISSING]
    assert driver.supervisor.xcom("compute", "rows") is None


@pytest.mark.compat
@pytest.mark.parametrize("kind", ["approval", "entry"])
def test_the_fields_of_a_model_arrive_with_their_types(driver, kind):
    """Excluded fields and secrets are withheld."""
    request, option = {
        "approval": (review(Order(), Order | Question, edit=["netAmount"]), "Approve"),
        "entry": (task.hitl_entry(task_id="enter", form=Order)(lambda: None), "OK"),
    }[kind]
    names = "net_amount netAmount due at note addresses margin pin"
    amount, *others = read_keys(driver, request, names, option, netAmount="9.90")
    assert repr(amount) == "Decimal('9.90')"
    assert others == [amount, date(2027, 1, 15), "09:30:00", None, [Address()], MISSING, MISSING]


def test_a_dictionary_annotation_keeps_airflows_rules(driver):
    """Airflow pushes every key, and reads a missing one as a null."""
    request = review({"path": "a.csv", "note": None}, dict, approve_if=True)
    assert read_keys(driver, request, "path note paht votes") == ["a.csv", None, None, []]


def test_the_field_of_a_dataclass_arrives(driver):
    """It keeps its digits."""
    assert str(*read_keys(driver, review(Total(Decimal("1.50")), Total), "amount")) == "1.50"


@pytest.mark.parametrize("arguments", [{}, {"fail_on_reject": True}])
def test_a_rejected_result_has_votes_but_no_keys(driver, arguments):
    """A task with another trigger rule may still run."""
    path, votes = read_keys(driver, review({"path": "a.csv"}, **arguments), "path votes", "Reject")
    assert (path, [vote["chosen_options"] for vote in votes]) == (MISSING, [["Reject"]])


@pytest.mark.parametrize("name", ["multiple_outputs", "do_xcom_push"])
def test_keys_can_be_turned_off(driver, name):
    """For a decorator, Airflow also passes a value that it has inferred."""
    assert read_keys(driver, review({"path": "a.csv"}, **{name: False}), "path") == [MISSING]
    arguments = {"task_id": "ask", "subject": "Pay?", name: False}
    assert read_keys(driver, lambda: ApprovalOperator(**arguments).output, "params_input") == [MISSING]


@pytest.mark.compat
@pytest.mark.parametrize(("arguments", "expected"), [({}, "a.csv"), ({"multiple_outputs": False}, None)])
def test_each_mapped_instance_pushes_its_key(driver, arguments, expected):
    """The next task would silently get an empty list."""
    with DAG("d"):
        request = task.approval(task_id="each", **arguments)(lambda path: {"path": path}).expand(
            path=["a.csv"]
        )
        task(task_id="use")(lambda paths: None)(request["path"])
    assert driver.answer(request.operator, "Approve", map_index=0).state == "success"
    assert driver.supervisor.xcom("each", "path", map_index=0) == expected


@pytest.mark.parametrize("option", ["Approve", "Reject"])
def test_the_keys_of_an_answer_arrive(driver, option):
    """A rejection ends the task with an exception."""

    def add_request():
        return ApprovalOperator(task_id="ask", subject="Pay?", params={"limit": 1}).output

    values, votes = read_keys(driver, add_request, "params_input votes", option, limit=2)
    assert (values, [vote["respondent"]["name"] for vote in votes]) == ({"limit": 2}, ["ada"])


def test_keys_come_from_what_a_subclass_or_a_conversation_returns(driver):
    """Both differ from the answer."""

    class Lowercase(HITLOperator):
        def execute_complete(self, context, event):
            return {"chosen_options": super().execute_complete(context, event)["chosen_options"][0].lower()}

    def add_subclass():
        return Lowercase(task_id="ask", subject="Pay?", options=["OK"]).output

    conversation = task.asking(task_id="talk")(lambda: {"chosen_options": ask("Pay?").choice.lower()})
    for add_request in (add_subclass, conversation):
        assert read_keys(driver, add_request, "chosen_options", "OK") == ["ok"]


def test_a_rule_approves_without_votes_or_exclusions(driver):
    """Here because there is nothing to review."""
    request = review({"rows": []}, approve_if=True, row_key="rows.id", allow_exclude=True)
    assert read_keys(driver, request, "rows votes excluded diff") == [[], [], [], {}]


def test_a_key_replaces_no_other_xcom(driver, caplog):
    """Nor can it create one that decides which tasks run."""
    result = {"diff": "own", "votes": "own", "skipmixin_key": "own", "handoff_routing": "own"}
    request = review(result, edit=["diff"], required_approvals=1)
    diff, votes, *reserved = read_keys(driver, request, " ".join(result))
    assert (diff, len(votes), reserved) == ({}, 1, [MISSING, MISSING])
    assert "XCom 'diff' instead of the result's key" in caplog.text


def test_a_key_that_the_function_pushed_stays_with_a_warning(driver, caplog):
    """Only the corrected key differs from the result."""

    def compute(ti=None):
        ti.xcom_push("path", "a.csv")
        ti.xcom_push("rows", 7)
        return {"path": "a.csv", "rows": 7}

    request = task.approval(edit=["path"])(compute)
    assert read_keys(driver, request, "path rows", path="b.csv") == ["a.csv", 7]
    assert "XCom 'path' instead of the result's key" in caplog.text
    assert "XCom 'rows'" not in caplog.text


def render_keys(driver, add_request, names, option="Approve", **values):
    """Answer a request, and return what an f-string with its keys becomes two tasks later."""
    received = []
    with DAG("d"):
        request = add_request()
        text = " ".join(f"{request[name]}" for name in names.split())
        reader = task(task_id="use")(lambda value: received.append(value))(text)
        request >> EmptyOperator(task_id="between") >> reader
    driver.answer(request.operator, option, **values)
    assert driver.start(reader.operator).error is None
    return received[0]


@pytest.mark.compat
def test_the_corrected_value_of_a_key_arrives_in_an_f_string(driver):
    """Keys that no task names are not pushed, and a null is listed only for arguments."""
    request = review({"path": "a.csv", "note": None, "rows": 7}, edit=["path"])
    assert render_keys(driver, request, "path note paht", path="b.csv") == "b.csv None None"
    assert driver.supervisor.xcom("compute", "rows") is None
    assert driver.supervisor.xcom("compute", "handoff_null_keys") is None


@pytest.mark.parametrize(
    ("add_request", "names", "option"),
    [
        (review({"path": "a.csv"}), "path", "Reject"),
        (review({"path": "a.csv"}, multiple_outputs=False), "path", "Approve"),
        (review({"path": "a.csv"}, do_xcom_push=False), "path", "Approve"),
        (review(Order(), Order | Question), "margin pin", "Approve"),
    ],
    ids=["rejected", "multiple_outputs", "do_xcom_push", "excluded and secret"],
)
def test_an_f_string_gets_no_withheld_key(driver, add_request, names, option):
    """As for an argument."""
    assert set(render_keys(driver, add_request, names, option).split()) == {"None"}


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("task_ids='ask', key='path'", {"path"}),
        ('key = "path",\n task_ids = "ask"', {"path"}),
        ("'ask', key='path', default=', key=\"other\")'", {"path"}),
        ("'ask', None, 'path'", {"path"}),
        ("['other', 'ask'], dag.dag_id, 'a (b)'", {"a (b)"}),
        ("map_indexes=range(3), key='path', task_ids=('other', 'ask')", {"path"}),
        ("task_ids=prefix ~ 'ask', key='path'", {"path"}),
        ("task_ids='asked', key='path'", set()),
        ("['other', 'path', 'third']", set()),
        ("task_ids='ask', key='path' ~ suffix", set()),
        ("task_ids='ask', key='return_value'", set()),
        ("task_ids='ask'", set()),
    ],
)
def test_a_template_names_a_key_with_its_arguments_in_any_order(arguments, expected):
    """Only the key must be a literal."""
    with DAG("d"):
        request = ApprovalOperator(task_id="ask", subject="Pay?")
        request >> ApprovalOperator(task_id="next", subject=f"{{{{ ti.xcom_pull({arguments}) }}}}")
    assert find_pulled_keys(request) == expected


def test_keys_are_found_in_every_value_that_is_rendered():
    """Tasks that are not downstream cannot rely on the request."""

    class Query:
        template_fields = ("sql",)

        def __init__(self, sql):
            self.sql = sql

    use = task(lambda value, other=None: None)
    with DAG("d"):
        request = ApprovalOperator(task_id="ask", subject="Pay?").output
        request >> use.override(task_id="nested")({"queries": [Query(f"{request['object']}")]})
        request >> use.override(task_id="mapped").partial(other=f"{request['partial']}").expand(value=[1])
        request >> ApprovalOperator(task_id="form", subject="Go?", params={"path": f"{request['field']}"})
        request >> use.override(task_id="expanded").expand(value=[f"{request['item']}"])
        request >> use.override(task_id="kwargs").expand_kwargs([{"value": f"{request['kwargs']}"}])
        group = task_group(group_id="group")(lambda value: use.override(task_id="inner")(value))
        request >> group.expand(value=[f"{request['group']}"])
        use.override(task_id="beside")(f"{request['unconnected']}")
    assert find_pulled_keys(request.operator) == {"object", "partial", "field", "item", "kwargs", "group"}


def test_a_taken_key_needs_no_value_that_airflow_can_serialize(monkeypatch, caplog):
    """A custom XCom backend can store such a result."""
    monkeypatch.setattr(comms, "pull_from_database", lambda ti, key: "s3://bucket/reference")
    outputs.push_missing_values(None, {}, {"model": object()}, {"model"})
    assert "XCom 'model' instead of the result's key" in caplog.text
