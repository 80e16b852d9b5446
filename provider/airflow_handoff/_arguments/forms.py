"""Convert and validate the form of a HITL operator, as the standard operators do with their ``params``."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any

from airflow.sdk import Param

from airflow_handoff._request.parsing import arguments
from airflow_handoff.compat.params import raise_invalid_value
from airflow_handoff.compat.structure import ParamsDict
from airflow_handoff.hitl.question_parts import COMMENT, FormField


def list_templated_fields(form: Mapping[str, FormField], task_param_names: Collection[str]) -> list[str]:
    """Return the names of the fields whose default is a template."""
    return [
        field.name
        for field in form.values()
        if isinstance(field.value, arguments.PartialTemplate)
        or (field.name in task_param_names and arguments.is_template(field.value))
    ]


def serialize_fields(form: Mapping[str, FormField]) -> dict[str, dict[str, Any]]:
    """Return the fields as Airflow stores them in the HITL row."""
    if not form:
        return {}
    from airflow_handoff._request.parsing.ui_schema import adapt_schema_for_airflow_ui

    return {
        name: {
            "value": field.value,
            "description": field.description,
            "schema": adapt_schema_for_airflow_ui(field),
            "source": "task",
        }
        for name, field in form.items()
    }


def validate_values(
    form: Mapping[str, FormField], params_input: Mapping[str, Any], inherited_names: Iterable[str]
) -> None:
    """Validate the form values of an answer.

    :param inherited_names: The params of the Dag, which an answer may include although they are not fields.
    :raises ValueError: If the values are not those of the form's fields.
    :raises ParamValidationError: If a value does not match its field's schema.
    """
    from airflow_handoff.hitl.values import describe_schema_errors

    values = {name: value for name, value in params_input.items() if name != COMMENT or name in form}
    undeclared = set(inherited_names) - set(form)
    if form and values and set(values) - undeclared != set(form):
        defaults = {name: field.value for name, field in form.items()}
        raise ValueError(f"params_input {values} does not match params {defaults}")
    for name in values.keys() & form.keys():
        for reason in describe_schema_errors(form[name], values[name]):
            raise_invalid_value(name, form[name].schema, values[name], reason)


def merge_values(params: ParamsDict, values: Mapping[str, Any]) -> ParamsDict:
    """Return a copy of *params* with the form values of an answer."""
    current_params = {name: params.get_param(name) for name in params}
    return ParamsDict(current_params | {name: Param(value) for name, value in values.items()})
