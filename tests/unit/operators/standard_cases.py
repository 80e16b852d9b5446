"""Observe an operator, to compare it with the standard provider's."""

from __future__ import annotations

import copy
from typing import Any, NamedTuple

from airflow.sdk import DAG, BaseOperator
from dev.harness import SUSPENDED, TIMEOUT, build_event, mock_supervisor

from airflow_handoff.compat.params import ParamValidationError
from airflow_handoff.operators import hitl as ours


class Case(NamedTuple):
    """An operator, its Dag and an answer. Without *values*, the answer has the form's defaults."""

    arguments: dict[str, Any] = {}  # noqa: RUF012
    dag: dict[str, Any] = {}  # noqa: RUF012
    values: dict[str, Any] | None = None
    operator: Any = "HITLOperator"
    option: str | None = None
    conf: dict[str, Any] | None = None


def fresh(arguments):
    """Copy the params, which Airflow and the standard operators modify."""
    return {**arguments, "params": copy.deepcopy(arguments["params"])} if "params" in arguments else arguments


def observe(module, case):
    """Return what users and Dag code see: the request, the result and the skipped tasks."""
    case = case._replace(arguments=fresh(case.arguments), dag=fresh(case.dag))
    base = getattr(module, case.operator) if isinstance(case.operator, str) else case.operator(module)
    has_options = not issubclass(base, module.ApprovalOperator | module.HITLEntryOperator)
    given = {"task_id": "ask", "subject": "s", **({"options": ["one", "two"]} if has_options else {})}
    seen = {}

    def remember(context):
        seen["params"] = context["task"].params.dump()

    try:
        with DAG("d", **case.dag) as dag:
            task = base(**{**given, "on_success_callback": remember, **case.arguments})
            task >> [BaseOperator(task_id="one"), BaseOperator(task_id="two")]
            dag.get_task("two") >> BaseOperator(task_id="later")
        dag.resolve_template_files()
    except Exception as error:
        return {"import": repr(error)}
    with mock_supervisor() as driver:
        try:
            begun = driver.start(task, conf=case.conf)
        except ParamValidationError as error:  # Airflow validates the params before the task starts.
            return {"start": repr(error)}
        if begun.state != SUSPENDED:
            return {"start": repr(begun.error)}
        row = driver.supervisor.row
        fields = {
            name: (field["value"], field["description"], field["schema"])
            for name, field in (row.params or {}).items()
            if name not in dag.params or name in case.arguments.get("params", ())
        }
        values = {name: field["value"] for name, field in (row.params or {}).items()}
        answer = build_event(case.option or row.options[0])
        answer["params_input"] = values if case.values is None else case.values
        kwargs = begun.kwargs if module is ours else {}
        done = driver.resume_with(
            task, {**kwargs, "event": TIMEOUT if case.option == "timeout" else answer}, conf=case.conf
        )
        result = driver.supervisor.xcom("ask")
        skipped = {
            one if isinstance(one, str) else one[0]
            for message in driver.supervisor.list_messages("SkipDownstreamTasks")
            for one in message.tasks
        }
    if isinstance(result, dict):
        result = {
            key: value for key, value in result.items() if key not in ("timedout", "outcome", "comment")
        }
        if "params_input" in result and case.values is None:
            result["params_input"] = {name: result["params_input"][name] for name in fields}
    return {
        **row.model_dump(include={"subject", "body", "options", "defaults", "multiple", "assigned_users"}),
        "fields": fields,
        "state": done.state,
        "result": None if skipped or done.state == "failed" else result,
        "skipped": skipped,
        "params in callbacks": {name: seen.get("params", {}).get(name) for name in fields},
    }


def subclass(name, **members):
    """Return a function that derives a class from the operator of a module."""
    return lambda module: type("Mine", (getattr(module, name),), members)


def parent(task):
    """Return ``super()`` for a method of :func:`subclass`."""
    return super(type(task), task)


def computing(**attributes):
    """Return an ``execute`` that sets attributes first."""

    def execute(self, context):
        for name, value in attributes.items():
            setattr(self, name, value() if callable(value) else value)
        return parent(self).execute(context)

    return execute
