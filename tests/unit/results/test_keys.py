"""``request["key"]`` reaches the next task, whatever the function's annotation."""

from __future__ import annotations

import functools
import operator
from dataclasses import dataclass
from datetime import date, time
from decimal import Decimal

import pytest
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, task
from dev.harness import SUSPENDED
from pydantic import BaseModel, Field, SecretStr

from airflow_handoff.decorators import Question, ask
from airflow_handoff.operators.hitl import ApprovalOperator, HITLOperator

MISSING = "WiringError"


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


def select(request, name):
    """Return the reference to a key, or to nested keys that are separated by dots."""
    return functools.reduce(operator.getitem, name.split("."), request)


def read_keys(driver, add_request, names, option="Approve", **values):
    """Answer a request, and return what a task receives for each key, or the name of its error."""
    received = []
    with DAG("d"):
        request = add_request()
        use = task(task_id="use")(lambda value: received.append(value))
        readers = [use(select(request, name)).operator for name in names.split()]
    outcome = driver.start(request.operator)
    if outcome.state == SUSPENDED:
        outcome = driver.answer(request.operator, option, suspended=outcome, **values)
    assert outcome.state == "success" or option == "Reject", outcome.error
    for reader in readers:
        if error := driver.start(reader).error:
            received.append(type(error).__name__)
    return received


@pytest.mark.compat
@pytest.mark.parametrize("annotation", [Question, dict, dict | Question, dict | None], ids=str)
def test_the_corrected_value_of_a_key_arrives(driver, annotation):
    """A null is no missing key."""
    request = review({"path": "a.csv", "note": None, "rows": 7}, annotation, edit=["path"])
    assert read_keys(driver, request, "path note paht", path="b.csv") == ["b.csv", None, MISSING]
    assert driver.supervisor.xcom("compute", "rows") == 7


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
    stored = {key for _, _, key in driver.supervisor.xcoms}
    assert stored & set(names.split()) == set(names.split()) - {"margin", "pin"}


@pytest.mark.compat
def test_nested_keys_are_followed(driver):
    """Airflow's own reference keeps only the last key."""
    request = review({"total": 900, "deposit": {"total": 40}})
    assert read_keys(driver, request, "deposit.total deposit.sum total.total") == [40, MISSING, MISSING]

    def add_entry():
        return HITLOperator(task_id="ask", subject="Sum?", options=["OK"], params={"amount": 1}).output

    assert read_keys(driver, add_entry, "params_input.amount comment", "OK", amount=5) == [5, None]


def test_the_field_of_a_dataclass_arrives(driver):
    """It keeps its digits."""
    assert str(*read_keys(driver, review(Total(Decimal("1.50")), Total), "amount")) == "1.50"


@pytest.mark.parametrize("arguments", [{}, {"fail_on_reject": True}])
def test_a_rejected_result_has_votes_but_no_keys(driver, arguments):
    """They are missing for a task with the trigger rule ``all_success``."""
    path, votes = read_keys(driver, review({"path": "a.csv"}, **arguments), "path votes", "Reject")
    assert (path, [vote["chosen_options"] for vote in votes]) == (MISSING, [["Reject"]])


@pytest.mark.parametrize(("name", "expected"), [("multiple_outputs", "a.csv"), ("do_xcom_push", MISSING)])
def test_storing_keys_can_be_turned_off(driver, name, expected):
    """An argument needs only the result."""
    assert read_keys(driver, review({"path": "a.csv"}, **{name: False}), "path") == [expected]
    assert driver.supervisor.xcom("compute", "path") is None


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


@pytest.mark.parametrize("annotation", [Question, dict])
def test_the_own_key_of_a_result_wins(driver, annotation):
    """The records of the decision then have other names."""
    result = {"title": "Fix", "diff": "-a +b", "votes": []}
    request = review(result, annotation, edit=["title"], required_approvals=1)
    assert read_keys(driver, request, "diff votes title", title="Fixed") == ["-a +b", [], "Fixed"]
    xcom = functools.partial(driver.supervisor.xcom, "compute")
    assert (xcom("diff"), xcom("votes")) == ("-a +b", [])
    assert (list(xcom("handoff_diff")), len(xcom("handoff_votes"))) == (["title"], 1)


def test_a_key_named_votes_does_not_weaken_distinct_from(driver):
    """The second request excludes the user who has approved the first."""
    with DAG("d"):
        first = review({"votes": []})()
        second = ApprovalOperator(task_id="second", subject="Pay?", distinct_from="compute")
        first >> second
    driver.answer(first.operator, "Approve")
    assert driver.answer(second, "Approve").state == SUSPENDED


@pytest.mark.parametrize(
    "name",
    ["skipmixin_key", "handoff_routing", "_link_x", "a/b", "a?b", "a#b", "50%", "x" * 513],
    ids=range(8),
)
def test_a_reserved_or_unsafe_name_is_read_but_not_stored(driver, name):
    """It could decide which tasks run, or write to another URL."""
    assert read_keys(driver, review({name: "own", "ok (€)": 1}), name) == ["own"]
    assert [driver.supervisor.xcom("compute", key) for key in (name, "ok (€)")] == [None, 1]


@pytest.mark.parametrize(("count", "expected"), [(1000, 0), (1001, None)])
def test_too_many_keys_are_read_but_not_stored(driver, count, expected):
    """Such a result is a lookup table."""
    request = review({f"k{number}": number for number in range(count)}, approve_if=True)
    assert read_keys(driver, request, "k7") == [7]
    assert driver.supervisor.xcom("compute", "k0") == expected


def test_the_last_task_stores_no_keys(driver):
    """No task could pull them."""
    assert read_keys(driver, review({"path": "a.csv"}), "") == []
    assert driver.supervisor.xcom("compute", "path") is None


def test_the_corrected_key_replaces_the_one_that_the_function_pushed(driver):
    """Its other XComs can be read too."""

    def compute(ti=None):
        ti.xcom_push("path", "a.csv")
        ti.xcom_push("rows", 7)
        return {"path": "a.csv"}

    assert read_keys(driver, task.approval(edit=["path"])(compute), "path rows", path="b.csv") == ["b.csv", 7]
    assert driver.supervisor.xcom("compute", "path") == "b.csv"


def render_keys(driver, add_request, names, option="Approve", *, rule="all_success", has_edge=True, **values):
    """Answer a request, and return what an f-string with its keys becomes two tasks later, or the error."""
    received = []
    with DAG("d"):
        request = add_request()
        text = " ".join(f"{select(request, name)}" for name in names.split()) or f"{request}"
        reader = task(task_id="use", trigger_rule=rule)(lambda value: received.append(value))(text)
        if has_edge:
            request >> EmptyOperator(task_id="between") >> reader
    driver.answer(request.operator, option, **values)
    error = driver.start(reader.operator).error
    return f"Error: {error}" if error else received[0]


@pytest.mark.compat
def test_the_corrected_value_of_a_key_arrives_in_an_f_string(driver):
    """Keys can be nested, and contain quotes."""
    request = review({"path": "a.csv", "note": None, "size": {"it's": 7}}, edit=["path"])
    assert render_keys(driver, request, "path note size.it's", path="b.csv") == "b.csv None 7"


@pytest.mark.parametrize("names", ["path", ""])
def test_an_f_string_without_an_edge_fails(driver, names):
    """It does so even if the answer happens to come first."""
    assert "Add `compute >> use`" in render_keys(driver, review({"path": "a.csv"}), names, has_edge=False)


@pytest.mark.parametrize("annotation", [Question, dict])
@pytest.mark.parametrize("rule", ["all_success", "all_done"])
def test_a_misspelled_key_in_an_f_string_fails(driver, annotation, rule):
    """The error suggests the right one."""
    text = render_keys(driver, review({"path": "a.csv"}, annotation), "pth", rule=rule)
    assert "no key 'pth'; did you mean 'path'?" in text


@pytest.mark.parametrize("names", ["margin", "pin"])
def test_an_f_string_gets_no_withheld_field(driver, names):
    """As for an argument."""
    assert render_keys(driver, review(Order(), Order | Question), names).startswith("Error: use reads")


@pytest.mark.parametrize("names", ["path", ""])
def test_without_a_result_only_another_trigger_rule_gets_none(driver, names):
    """A report may run after a rejection."""
    request = review({"path": "a.csv"})
    assert render_keys(driver, request, names, "Reject", rule="all_done") == "None"
    assert "compute has no result" in render_keys(driver, request, names, "Reject")


def test_an_f_string_gets_none_for_a_comment_that_was_not_entered(driver):
    """The answer then has no such key."""
    assert (
        render_keys(driver, lambda: ApprovalOperator(task_id="ask", subject="Pay?").output, "comment")
        == "None"
    )


def test_a_callback_needs_no_edge(driver):
    """It runs after its task, which here is the request itself."""
    received = []
    with DAG("d"):
        request = ApprovalOperator(task_id="ask", subject="Pay?")
        text = f"{request.output['chosen_options']}"
        request.on_success_callback = [
            lambda context: received.append(request.render_template(text, context))
        ]
    driver.answer(request, "Approve")
    assert received == ["['Approve']"]


@pytest.mark.compat
@pytest.mark.parametrize(
    ("option", "values", "expected"),
    [("Approve", {}, ["approved", None]), ("Reject", {"comment": "Too much"}, ["rejected", "Too much"])],
)
@pytest.mark.parametrize(
    "add_request",
    [review({"path": "a.csv"}), review(420), lambda: ApprovalOperator(task_id="ask", subject="Pay?").output],
)
def test_every_request_offers_its_outcome_and_its_comment(driver, add_request, option, values, expected):
    """A misspelled key still fails."""
    assert read_keys(driver, add_request, "outcome comment coment", option, **values) == [*expected, MISSING]


def test_a_result_or_a_function_keeps_its_own_outcome(driver):
    """Handoff's record replaces neither."""
    assert read_keys(driver, review({"outcome": "won", "comment": None}), "outcome comment") == ["won", None]
    push = task.approval(task_id="push")(lambda ti: ti.xcom_push(key="outcome", value="won") or 1)
    assert read_keys(driver, push, "outcome") == ["won"]


def test_a_key_below_a_missing_respondent_is_none(driver):
    """A rule has approved."""

    def add_approval():
        return ApprovalOperator(task_id="ask", subject="Pay?", approve_if=lambda _: True).output

    assert read_keys(driver, add_approval, "responded_by_user.name responded_by_user.nmae") == [None, MISSING]


@pytest.mark.compat
def test_a_dictionary_with_an_empty_key_arrives_whole(driver):
    """Airflow's API has no address for that key."""
    result = {"north": 3, "": 1, "N/A": 2}
    assert read_keys(driver, review(result, dict), "north") == [3]
    assert driver.supervisor.xcom("compute") == result
    assert [driver.supervisor.xcom("compute", name) for name in result] == [3, None, 2]


@pytest.mark.compat
@pytest.mark.parametrize(("arguments", "name"), [({}, "ada"), ({"approve_if": lambda context: True}, None)])
def test_name_of_the_approver_is_a_key_of_every_result(driver, arguments, name):
    """The result itself is only the function's value."""
    assert read_keys(driver, review({"amount": 420}, **arguments), "responded_by_user.name") == [name]
