"""``ask()`` and ``once()``: recorded values, retries and probable mistakes."""

from __future__ import annotations

import contextlib
from datetime import date, datetime, timedelta
from decimal import Decimal

import pandas
import pytest
from dev.harness import SUSPENDED, build_event
from pydantic import BaseModel, field_validator, model_validator
from tests.unit.operators.conversations import AskingRun, convert_to_first_format

from airflow_handoff._schema.formats import FormatTooNew
from airflow_handoff.decorators import NotAsking, QuestionsChanged, ask, once
from airflow_handoff.operators.hitl import HumanTimeout

OPTIONS = ["Approve", "Reject"]


@pytest.mark.parametrize(
    ("of_task", "of_question", "state"),
    [(True, None, SUSPENDED), (None, None, SUSPENDED), (False, True, SUSPENDED), (True, False, "success")],
)
def test_strict_compares_the_subject_of_a_named_question(driver, caplog, of_task, of_question, state):
    subjects = ["Pay 42?", "Pay 4200?"]
    run = AskingRun(
        driver, lambda: ask(subjects.pop(0), name="pay", strict=of_question).choice, strict=of_task
    )
    run.answer()
    assert run.outcome.state == state
    assert ("from 'Pay 42?' to 'Pay 4200?'" in caplog.text) == run.is_waiting


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_an_unused_answer_of_an_earlier_try_never_fits_another_question(driver, is_upgraded):
    unpaid = ["A", "B", "C"]
    run = AskingRun(driver, lambda: [ask("Pay?", body=name, options=OPTIONS).choice for name in unpaid])
    run.answer("Approve")
    unpaid.remove("A")
    run.retry()
    kwargs = convert_to_first_format(run.outcome.kwargs) if is_upgraded else run.outcome.kwargs
    run.resume({**kwargs, "event": build_event("Reject")})
    assert (run.is_waiting, run.supervisor.row.body) == (True, "C")


def test_a_retry_asks_only_the_changed_question_again(driver):
    unpaid = ["A", "B", "C"]
    run = AskingRun(driver, lambda: [ask("Pay?", body=name).choice for name in unpaid], strict=True)
    run.answer()
    run.answer()
    unpaid[0] = "A with a fee"
    run.retry()
    assert run.supervisor.row.body == "A with a fee"
    run.answer()
    assert run.supervisor.row.body == "C"


@pytest.mark.parametrize(("has_audit_log", "next_body"), [(True, "C"), (False, "B")])
def test_an_unused_answer_from_before_the_upgrade_fits_its_own_question(driver, has_audit_log, next_body):
    unpaid = ["A", "B", "C"]
    run = AskingRun(driver, lambda: [ask("Pay?", body=name).choice for name in unpaid])
    run.answer()
    run.answer()
    unpaid[0] = "A with a fee"
    run.retry()
    if not has_audit_log:
        run.supervisor.xcoms.clear()
    run.resume({**convert_to_first_format(run.outcome.kwargs), "event": build_event("OK")})
    assert (run.is_waiting, run.supervisor.row.body) == (True, next_body)


class Booking(BaseModel):
    nights: int = 1

    @field_validator("nights")
    @classmethod
    def check_nights(cls, nights):
        if nights == 13:
            raise ValueError("not available")
        return nights


def test_a_reopened_question_is_compared_with_what_it_shows(driver):
    calls = [("42 EUR", False), ("4200 EUR", False), ("4200 EUR", True)]

    def book():
        body, strict = calls.pop(0)
        ask("Book?", body=body, form=Booking, strict=strict)

    run = AskingRun(driver, book)
    run.answer(nights=13)
    assert "42 EUR" in run.supervisor.row.body
    run.answer(nights=2)
    assert (run.is_waiting, run.supervisor.row.body.splitlines()[-1]) == (True, "4200 EUR")


@pytest.mark.compat
def test_recorded_values_keep_their_order_in_the_database(driver):
    def settle():
        invoice = once("load", lambda: {"supplier": None, "amount": Decimal("4.20"), "due": date(2027, 1, 5)})
        answer = ask("Pay?", body=invoice, form={"reference": "", "fee": 0})
        ask("Sure?", body=f"{answer.form}")
        return list(invoice)

    run = AskingRun(driver, settle, strict=True)
    run.answer(reference="R1", fee=2)
    run.answer()
    assert run.result == ["supplier", "amount", "due"]


def test_a_function_cannot_change_its_recorded_values(driver):
    def settle():
        invoice = once("load", lambda: {"amount": 100})
        invoice["amount"] += 19
        tags = ask(f"Pay {invoice['amount']}?", form={"tags": ["new"]}).form["tags"]
        tags.append("paid")
        ask("Sure?")
        return [invoice["amount"], tags]

    run = AskingRun(driver, settle)
    run.answer(tags=["new"])
    run.answer()
    assert run.result == [119, ["new", "paid"]]


def test_a_later_format_is_refused(driver):
    run = AskingRun(driver, lambda: ask("Pay?"))
    run.resume({**run.outcome.kwargs, "conversation": '{"version": 4}', "event": build_event("OK")})
    assert isinstance(run.outcome.error, FormatTooNew)


async def charge():
    return "receipt"


def test_once_runs_an_async_function(driver):
    assert AskingRun(driver, lambda: once("charge", charge)).result == "receipt"


def test_once_explains_how_to_avoid_a_nested_event_loop(driver):
    async def settle():
        return once("charge", charge)

    assert '"def" instead of "async def"' in str(AskingRun(driver, settle).outcome.error)


@pytest.mark.compat
def test_once_stores_the_missing_values_of_a_frame_as_none(driver):
    frame = pandas.DataFrame({"due": pandas.to_datetime(["2027-01-05", None]), "amount": [None, 4.5]})
    run = AskingRun(driver, lambda: repr(once("load", lambda: frame.to_dict("records"))))
    assert run.result == repr([{"due": datetime(2027, 1, 5), "amount": None}, {"due": None, "amount": 4.5}])


def test_once_keeps_numpy_values_and_large_numbers(driver):
    def settle():
        counts = pandas.Series([1, 2])
        values = once("load", lambda: [(counts > 5).any(), counts.sum(), 1e22])
        ask("Pay?")
        return repr(values)

    run = AskingRun(driver, settle)
    assert "1e+22" in run.outcome.kwargs["conversation"]  # Outside a string, it would break the resume.
    run.answer()
    assert run.result == "[False, 3, 1e+22]"


def test_once_keeps_infinity(driver):
    def settle():
        limits = once("load", lambda: [float("-inf"), float("inf")])
        ask("Pay?")
        return repr(limits)

    run = AskingRun(driver, settle)
    run.answer()
    assert run.result == "[-inf, inf]"


def test_once_warns_about_a_value_that_becomes_text(driver, caplog):
    class Frame:
        def __str__(self):
            return "1000 rows"

    assert AskingRun(driver, lambda: once("load", lambda: [Frame()]), strict=True).result == ["1000 rows"]
    assert "type Frame" in caplog.text


@pytest.mark.parametrize("strict", [None, False])
@pytest.mark.parametrize(
    ("function", "remedy"),
    [
        (lambda: [once("pay", name.lower) for name in "ABC"], "its own name"),
        (lambda: "paid" if ask("Pay?", options=OPTIONS) else "kept", ".choice"),
        (lambda: [ask("Pay?", options=OPTIONS) == "reject"], "not one of"),
        (lambda: [ask("Pay?", options=OPTIONS) != "No"], "not one of"),
        (lambda: [ask("Continue?") == ["OK"]], "not one of"),
        (lambda: "paid" if ask("Pay?", options=["No", "Yes"]) else "kept", ".choice"),
        (lambda: ["Reject" not in ask("Pay?", options=OPTIONS, multiple=True)], ".chosen_options"),
        (lambda: [bool(once("ask", lambda: ask("Pay?", options=OPTIONS)))], ".choice"),
        (lambda: [once("ask", lambda: ask("Pay?", options=OPTIONS)) != "Reject"], ".choice"),
        (lambda: ask("Pay?", options="Yes").choice, "Pass a list"),
    ],
)
def test_a_mistake_fails_the_task_even_if_it_is_caught(driver, function, remedy, strict):
    def ignore_errors():
        with contextlib.suppress(Exception):
            function()

    run = AskingRun(driver, ignore_errors, strict=strict)
    if run.is_waiting:
        run.answer(run.supervisor.row.options[-1])
    assert run.outcome.state == "up_for_retry"
    assert remedy in str(run.outcome.error)


@pytest.mark.parametrize(
    ("test", "option", "expected"),
    [
        (lambda answer: answer and answer.choice == "Approve", "Approve", True),
        (lambda answer: answer == "Approve", "Approve", True),
        (lambda answer: answer == "Approve", "Reject", False),
        (lambda answer: answer != "Approve", "Reject", True),
        (lambda answer: answer.outcome, "Reject", "answered"),
    ],
)
def test_an_answer_can_be_tested_naturally(driver, test, option, expected):
    run = AskingRun(driver, lambda: [test(ask("Pay?", options=OPTIONS))])
    run.answer(option)
    assert run.result == [expected]


@pytest.mark.parametrize("test", [bool, lambda answer: answer == "Approve"])
def test_several_chosen_options_cannot_be_tested_as_one(driver, test):
    run = AskingRun(driver, lambda: test(ask("Pay?", options=OPTIONS, multiple=True)))
    run.resume({**run.outcome.kwargs, "event": build_event(*OPTIONS)})
    assert (run.outcome.state, type(run.outcome.error).__name__) == ("up_for_retry", "AskingMistake")


def test_nothing_is_paid_after_a_caught_mistake(driver):
    paid = []

    def settle():
        answer = ask("Pay?", options=OPTIONS)
        with contextlib.suppress(Exception):
            if not answer:
                return
        once("pay", lambda: paid.append(420))

    run = AskingRun(driver, settle)
    run.answer("Reject")
    assert (run.outcome.state, paid) == ("up_for_retry", [])


def test_retry_does_not_revive_an_answer_whose_question_was_then_rejected(driver):
    amounts = [420]
    run = AskingRun(driver, lambda: [ask("Pay?", body=f"{amounts[-1]} EUR", options=OPTIONS).choice])
    amounts.append(421)
    run.answer("Approve")
    run.answer("Reject")
    amounts.append(420)
    run.retry()
    assert (run.is_waiting, run.supervisor.row.body) == (True, "420 EUR")


@pytest.mark.compat
def test_a_date_from_once_is_an_initial_value(driver):
    def settle():
        values = once("load", lambda: {"due": date(2027, 2, 1), "sum": Decimal("4.50")})
        return ask("When?", form=values).form

    run = AskingRun(driver, settle)
    assert run.outcome.handoff["question"]["form"]["due"]["schema"]["format"] == "date"
    run.answer(due="2027-02-03", sum="4.50")
    assert run.result == {"due": "2027-02-03", "sum": "4.50"}


def test_an_answer_with_one_option_is_true(driver):
    run = AskingRun(driver, lambda: "noted" if ask("Any note?", form={"note": ""}) else "nothing")
    run.answer(note="")
    assert run.result == "noted"


def test_a_function_can_return_an_answer_from_once(driver):
    run = AskingRun(driver, lambda: once("ask", lambda: ask("Pay?", options=OPTIONS)))
    run.answer("Reject")
    assert run.result["chosen_options"] == ["Reject"]


def test_a_strict_function_can_return_its_answer(driver):
    run = AskingRun(driver, lambda: ask("Pay?"), strict=True)
    run.answer()
    assert run.outcome.state == "success"


class Stay(BaseModel):
    first: int = 1
    last: int = 5

    @model_validator(mode="after")
    def check_order(self):
        if self.last < self.first:
            raise ValueError("the stay ends before it begins")
        return self


def test_model_validation_error_reopens_the_request(driver):
    def plan_holiday():
        place = ask("Where?", options=["sea", "hills"]).choice
        return [place, ask("When?", form=Stay).form.last]

    notifications = []
    run = AskingRun(driver, plan_holiday, answered_notifiers=lambda context: notifications.append(context))
    run.answer("hills")
    run.answer(first=1, last=0)
    assert run.supervisor.row.subject == "When?"
    run.answer(first=1, last=9)
    assert run.result == ["hills", 9]
    assert len(notifications) == 2
    (refusal,) = run.supervisor.xcom("settle", "handoff_refused")
    assert "the stay ends before it begins" in refusal["reasons"][0]


@pytest.mark.parametrize(
    ("replay", "difference"),
    [
        (lambda: None, "'Which?' is no longer asked"),
        (lambda: ask("Which?", name="other", options=["a", "b"]), "its name changed"),
        (lambda: ask("How many?", options=["a", "b"], form={"n": 1}), "its subject changed"),
    ],
)
def test_a_question_that_has_gone_fails_the_task(driver, replay, difference):
    calls = [lambda: ask("Which?", options=["a", "b"]), replay]
    run = AskingRun(driver, lambda: str(calls.pop(0)()))
    run.answer("a")
    assert isinstance(run.outcome.error, QuestionsChanged)
    assert difference in str(run.outcome.error)


def test_invalid_defaults_raise_a_timeout_on_every_replay(driver):
    class LateStay(Stay):
        first: int = 7

    def plan_holiday():
        try:
            ask("When?", form=LateStay, defaults=["OK"], response_timeout=timedelta(hours=3))
        except HumanTimeout:
            ask("Really nobody?")
            return ask("Where?", options=["here"]).choice

    run = AskingRun(driver, plan_holiday)
    run.resume({**run.outcome.kwargs, "event": build_event("OK", user=None, timedout=True, first=7, last=5)})
    run.answer()
    run.answer("here")
    assert run.result == "here"


def test_swallowed_suspension_is_reported(driver):
    def catch_everything():
        try:
            ask("Anybody?")
        except BaseException:
            return "nobody"

    assert isinstance(AskingRun(driver, catch_everything).outcome.error, NotAsking)


def test_ask_outside_its_decorator_names_it():
    with pytest.raises(NotAsking, match=r"@task\.asking"):
        ask("Anybody?")
