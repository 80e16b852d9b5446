"""Keep the model of a prefilled form from changing a value after a user has seen it.

The model of an empty form is its author's parser, and may convert what users enter.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Any

from pydantic import BaseModel

from airflow_handoff._results import keys
from airflow_handoff._results.forms import modelform, validated
from airflow_handoff._results.forms.form_models import FilledForm
from airflow_handoff.compat import secrets
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.masking import mask_passwords
from airflow_handoff.hitl.question_parts import FormField, get_default_values


def list_prefilled_fields(form: object) -> list[str]:
    """Return the fields in which the instance of a model has put a value. Other forms have none."""
    if not isinstance(form, BaseModel):
        return []
    return [
        keys.get_input_key(type(form), name)
        for name, value in form
        if value not in (None, "") and (value or name in form.model_fields_set)
    ]


@dataclass(frozen=True)
class FormModel:
    """The model of a form.

    :param fill: Builds it from form values, or raises ``ValueError``.
    :param prefilled: The fields whose values it must not change.
    """

    fill: Callable[[Mapping[str, Any]], FilledForm]
    prefilled: Collection[str] = ()

    def check_initial_values(self, fields: Mapping[str, FormField]) -> None:
        """Raise ``InvalidQuestion`` if an answer without corrections would pass on other values."""
        initial_values = get_default_values(fields)
        filled_form = self._fill_initial_values(initial_values)
        if filled_form is None:
            return
        new_values = _dump_model(filled_form.model)
        if change := self._find_change(validated.NOTHING, initial_values, new_values):
            shown, passed_on = (
                validated.format_value(change.get_part(_mask_secrets(values, fields)))
                for values in (initial_values, new_values)
            )
            model_name = type(filled_form.model).__name__
            raise InvalidQuestion(
                f"The form would show {shown} in {change.name!r}, but {model_name} validates the answer "
                f"again, which makes it {passed_on}. Convert the value outside the model, or pass the class "
                f"{model_name} as the form, without initial values."
            )

    def fill_with_answer(self, fields: Mapping[str, FormField], values: Mapping[str, Any]) -> FilledForm:
        """Build the model from the values of a new answer.

        :raises ValueError: If it does not accept them, or changes a correction.
        """
        filled_form = self.fill(values)
        if not self.prefilled:
            return filled_form
        initial_values = get_default_values(fields)
        if self._fill_initial_values(initial_values) is None:  # They could not be checked before asking.
            initial_values = {}
        new_values = _dump_model(filled_form.model)
        if change := self._find_change(initial_values, values, new_values):
            reason = validated.describe_change(change, _mask_secrets(new_values, fields))
            raise ValueError(f"field {change.name!r}: {reason}")
        return filled_form

    def _fill_initial_values(self, initial_values: Mapping[str, Any]) -> FilledForm | None:
        if not self.prefilled:
            return None
        try:
            return self.fill(initial_values)
        except ValueError:  # The user has yet to complete the form.
            return None

    def _find_change(
        self, old: Any, values: Mapping[str, Any], new_values: Any
    ) -> validated.ChangedValue | None:
        prefilled_values = {name: value for name, value in values.items() if name in self.prefilled}
        return validated.find_change(old, prefilled_values, new_values)


def _dump_model(model: BaseModel) -> dict[str, Any]:
    values = keys.rename_to_input_keys(type(model), modelform.to_form_value(model, "the form"))
    return values if isinstance(values, dict) else {}


def _mask_secrets(values: Mapping[str, Any], fields: Mapping[str, FormField]) -> Any:
    return secrets.redact_in_task(
        {name: mask_passwords(value, fields[name].schema) for name, value in values.items() if name in fields}
    )
