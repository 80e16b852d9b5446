"""The next task gets the model that the values of a form validate to."""

from __future__ import annotations

import time
from datetime import date, timedelta
from decimal import Decimal
from random import Random
from typing import Annotated

import pytest
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, task
from dev.harness import TIMEOUT, build_event
from pydantic import (
    AfterValidator,
    AliasChoices,
    AliasPath,
    BaseModel,
    Field,
    Json,
    PrivateAttr,
    SecretStr,
    create_model,
)
from pydantic_core import to_jsonable_python
from tests.tiers import list_seeds
from tests.unit.operators.conversations import AskingRun
from tests.unit.results.row_types import ModelType, published

from airflow_handoff._results.forms import form_secrets
from airflow_handoff.compat import comms
from airflow_handoff.decorators import Question, ask
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.state import RequestState

DECORATORS = ("hitl_entry", "hitl", "hitl_branch", "asking")


class Credit(BaseModel):
    """Airflow's own serializer replaces its value with the default."""

    credit_limit: int = Field(5000, alias="creditLimit")


def submit_form(driver, decorator, model, values):
    """Answer a form, and return the model that the next task reads."""

    def enter():
        return {"params_input": ask("Enter", form=model).form} if decorator == "asking" else None

    arguments = {} if decorator == "asking" else {"form": model, "options": ["OK"]}
    with DAG("d"):
        operator = getattr(task, decorator)(**arguments)(enter)().operator
        operator >> EmptyOperator(task_id="OK")
    outcome = driver.resume(operator, driver.start(operator), build_event("OK", **values))
    assert outcome.state == "success", (
        outcome.error or RequestState.from_kwargs(outcome.kwargs).refused[-1].reasons
    )
    result = driver.supervisor.xcom("enter", "return_value")
    return result if decorator == "hitl_entry" else result["params_input"]


@pytest.mark.parametrize("decorator", DECORATORS)
@pytest.mark.parametrize(
    ("field", "values", "expected"),
    [
        ((int, Field(5000, alias="creditLimit")), {"creditLimit": 200}, 200),
        ((int, Field(5000, exclude=True)), {"x": 200}, 200),
        ((SecretStr, SecretStr("preset")), {}, SecretStr("preset")),
        ((Annotated[int, AfterValidator(lambda euros: euros * 100)], ...), {"x": 2}, 200),
        ((list[Credit], ...), {"x": [{"creditLimit": 200}]}, [Credit(creditLimit=200)]),
        ((Json[list[int]], ...), {"x": "[200]"}, [200]),
        ((date, Field(strict=True)), {"x": "2027-01-15"}, date(2027, 1, 15)),
    ],
    ids=["alias", "excluded", "secret default", "validator", "nested", "json", "strict"],
)
def test_the_next_task_gets_what_was_typed(driver, decorator, field, values, expected):
    """The dump of each of these models is read back differently, or not at all."""
    model = published(create_model("Form", x=field, note=(str, "")))
    assert submit_form(driver, decorator, model, values).x == expected


@pytest.mark.parametrize("decorator", DECORATORS)
@pytest.mark.parametrize("seed", list_seeds(ci=[0, 1, 2], full=40, matrix=200))
def test_a_generated_model_arrives_intact(driver, decorator, seed):
    """These are the models that test the results of approvals."""
    choose = Random(seed)
    row_type = ModelType(choose)
    row = row_type.values(choose, "A")
    values = {column.passed_as: to_jsonable_python(row[column.name]) for column in row_type.columns}
    assert submit_form(driver, decorator, row_type.cls, values) == row_type.cls(**values)


@pytest.mark.parametrize("decorator", ["hitl_entry", "asking"])
def test_a_model_that_reads_the_clock_keeps_the_answer(driver, decorator):
    """No two instances of it are equal."""
    stamp = Annotated[int, AfterValidator(lambda _: time.monotonic_ns())]
    model = published(create_model("Form", __base__=Credit, at=(stamp, 0)))
    assert submit_form(driver, decorator, model, {"creditLimit": 200}).credit_limit == 200


def test_a_model_that_airflow_can_pass_is_stored_as_its_dump(driver):
    """Readers of the raw XCom see the names of the fields and the validated values."""

    class Payment(Credit, populate_by_name=True):
        amount: Annotated[Decimal, AfterValidator(abs)]
        _client: object = PrivateAttr(default_factory=object)

    model = submit_form(driver, "hitl_entry", published(Payment), {"creditLimit": 200, "amount": "-1.50"})
    assert comms.serialize_xcom(model) in driver.supervisor.xcoms.values()


@pytest.mark.parametrize("decorator", DECORATORS)
@pytest.mark.parametrize("annotation", [SecretStr, SecretStr | None, list[dict[str, SecretStr]]])
def test_a_required_secret_fails_before_asking(driver, decorator, annotation):
    """Airflow would show what is typed to every reader."""
    model = published(create_model("Form", pin=(annotation, ...)))
    arguments = {} if decorator == "asking" else {"form": model, "options": ["OK"]}
    with DAG("d"):
        operator = getattr(task, decorator)(task_id="enter", **arguments)(
            lambda: ask("?", form=model)
        )().operator
        operator >> EmptyOperator(task_id="OK")
    error = driver.start(operator).error
    assert isinstance(error, InvalidQuestion)
    assert "ID of a connection" in str(error)


@pytest.mark.parametrize("decorator", ["hitl_entry", "asking"])
@pytest.mark.parametrize("extra", ["allow", "ignore", "forbid"])
@pytest.mark.parametrize(
    "alias", ["creditLimit", AliasPath("credit", "limit"), AliasChoices(AliasPath("limits", 1))], ids=str
)
def test_an_alias_never_brings_back_the_default(driver, decorator, extra, alias):
    """Also in a nested model."""

    class Limit(BaseModel, extra=extra):
        limit: int = Field(5000, validation_alias=alias)

    (key,) = Limit.model_json_schema()["properties"]
    assert submit_form(driver, decorator, published(Limit), {key: 200}).limit == 200
    outer = published(create_model("Form", rows=(list[Limit], ...)))
    assert submit_form(driver, decorator, outer, {"rows": [{key: 200}]}).rows[0].limit == 200


def test_values_for_overlapping_aliases_are_refused(driver):
    """One of them would replace the other."""
    field = (int, Field(1, validation_alias=AliasPath("credit", "limit")))
    run = AskingRun(driver, lambda: ask("Enter", form=create_model("Form", low=field, high=field)))
    run.answer(low=2, high=3)
    assert "'low'" in RequestState.from_kwargs(run.outcome.kwargs).refused[-1].reasons[0]


@pytest.mark.compat
def test_post_execute_reads_an_aliased_model(driver):
    """It receives what Airflow serializes instead of the model."""
    model = published(create_model("Form", __base__=Credit, data=(str, "own")))
    results = []
    with DAG("d"):
        decorate = task.hitl_entry(
            task_id="enter", form=model, post_execute=lambda _, value: results.append(value)
        )
        operator = decorate(lambda: None)().operator
    driver.answer(operator, "OK", creditLimit=200)
    (result,) = results
    assert (result.credit_limit, result.data) == (200, "own")
    assert dict(result) == result.model_dump()
    assert result == driver.supervisor.xcom("enter") == model(creditLimit=200)


class Login(BaseModel):
    """Has secrets at two depths."""

    host: str
    pin: SecretStr = Field(min_length=4)
    replicas: list[Login] = []


LOGIN = Login(host="a", pin="pin-a", replicas=[Login(host="b", pin="pin-b"), Login(host="c", pin="pin-c")])


def ask_for_login(driver, **arguments):
    """Start a task that returns the secrets of its answer."""

    def read_pins():
        form = ask("Connect?", options=["Approve", "Reject"], form=LOGIN, **arguments).form
        return [login.pin.get_secret_value() for login in (form, *form.replicas)]

    return AskingRun(driver, read_pins)


@pytest.mark.parametrize("event", [build_event("Reject"), build_event("Approve", host="z"), TIMEOUT])
def test_ask_keeps_the_secrets_that_are_not_entered(driver, event):
    """They are neither shown nor stored."""
    timeout = timedelta(microseconds=1) if event is TIMEOUT else None
    run = ask_for_login(driver, defaults="Reject", response_timeout=timeout)
    assert "pin-" not in f"{run.outcome.kwargs} {run.supervisor.row}"
    assert not {"pin", "replicas"} & run.supervisor.row.params.keys()
    run.resume({**run.outcome.kwargs, "event": event})
    assert run.result == ["pin-a", "pin-b", "pin-c"]


def test_a_pending_question_keeps_its_inputs_for_secrets(driver, monkeypatch):
    """Releases before 0.13 had them."""
    with monkeypatch.context() as patch:
        old_params = form_secrets.build_params_with_optional_secrets(LOGIN)
        patch.setattr(form_secrets, "build_params_without_secrets", lambda *_, **__: old_params)
        run = ask_for_login(driver)
    run.answer("Approve", pin="typed", replicas=[LOGIN.replicas[1].model_dump(mode="json")])
    assert run.result == ["typed", "pin-c"]


class Database(BaseModel):
    """Its secret is nested in a form."""

    host: str = Field("db", alias="hostName")
    password: SecretStr


@published
class Job(BaseModel):
    """Has secrets in each kind of default."""

    name: str = "nightly"
    db: Database = Database(password="own")
    replicas: list[Database] = [Database(hostName="b", password="listed")]
    tokens: dict[str, SecretStr] = Field(default_factory=lambda: {"api": SecretStr("made")})
    pin: SecretStr = Field(default_factory=lambda: SecretStr("1234"))


@pytest.mark.compat
@pytest.mark.parametrize("decorator", DECORATORS)
def test_an_untouched_default_keeps_its_nested_secret(driver, decorator):
    """It is in no XCom."""
    assert submit_form(driver, decorator, Job, {}) == Job()
    assert "listed" not in str(driver.supervisor.xcoms)


def test_the_timeout_of_an_entry_keeps_a_nested_default_secret(driver):
    """It submits the initial values."""
    with DAG("d"):
        decorate = task.hitl_entry(task_id="enter", form=Job, response_timeout=timedelta(microseconds=1))
        operator = decorate(lambda: None)().operator
    assert driver.resume(operator, driver.start(operator), TIMEOUT).state == "success"
    assert driver.supervisor.xcom("enter") == Job()


def test_the_default_never_replaces_the_nested_secret_of_an_instance(driver):
    """The function of a decorator does not run again, so the task fails before it asks."""
    instance = Job(db=Database(password="of the instance"))
    with DAG("d"):
        decorate = task.hitl(task_id="enter", form=Job, options=["Deploy", "Cancel"])
        operator = decorate(lambda: Question(form=instance))().operator
    assert "The field 'db' " in str(driver.start(operator).error)
