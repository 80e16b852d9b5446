"""Build the model of a form from an answer, and pass it to the next task.

Airflow stores a model's dump, and validates that dump in the task that reads it. This loses a field that has
an alias, is secret or is excluded, and applies each validator a second time.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pydantic import BaseModel

from airflow_handoff._results import encoding, keys
from airflow_handoff._results.forms import form_secrets, modelform
from airflow_handoff._results.forms.alias_paths import nest_alias_paths
from airflow_handoff.compat import comms


class FilledForm:
    """A model, with the form values that it was built from.

    :raises ValueError: If the model does not accept the values.
    """

    def __init__(self, model_class: type[BaseModel], values: Mapping[str, Any]) -> None:
        self._values = nest_alias_paths(
            model_class, form_secrets.drop_untouched_defaults(model_class, values)
        )
        # A validator can change its input in place.
        self.model: BaseModel = modelform.validate_as(model_class, copy.deepcopy(self._values))

    def prepare_for_xcom(self, *, may_be_modified: bool = False) -> Any:
        """Return what to push instead of the model. That is the model itself if it arrives intact.

        :param may_be_modified: Whether user code has had the model, so that the form values may be outdated.
        """
        for candidate in self._iter_encodings():
            if _arrives_as(candidate, self.model):
                return candidate
        if may_be_modified:
            return encoding.prepare_for_xcom(self.model)
        # A validator may read the clock, so that no two instances are equal.
        return encoding.encode_model_as(self.model, self._values)

    def _iter_encodings(self) -> Iterator[Any]:
        model = self.model
        yield model
        yield encoding.encode_model_as(model, self._values)
        yield encoding.prepare_for_xcom(model)
        # A strict model accepts a date or a decimal only as a Python object.
        objects = keys.rename_to_input_keys(type(model), model.model_dump(by_alias=True, round_trip=True))
        objects = encoding.prepare_for_xcom(nest_alias_paths(type(model), objects))
        yield encoding.encode_model_as(model, objects)
        if isinstance(objects, dict):  # The dump lacks the excluded fields.
            yield encoding.encode_model_as(model, self._values | objects)


def prepare_returned_forms(value: Any, forms: Sequence[FilledForm]) -> Any:
    """Prepare the models of *forms* in a function's result for an XCom, and leave the rest to Airflow."""
    if not forms:
        return value
    if type(value) is dict:
        return {key: prepare_returned_forms(item, forms) for key, item in value.items()}
    if type(value) in (list, tuple):
        return type(value)(prepare_returned_forms(item, forms) for item in value)
    for form in forms:
        if value is form.model:
            return form.prepare_for_xcom(may_be_modified=True)
    return value


def _arrives_as(candidate: object, model: BaseModel) -> bool:
    try:
        received = comms.round_trip_xcom(candidate)
        # The items of a model have no private attributes, but an extra hides the field of the same name.
        return received.model_extra == model.model_extra and dict(iter(received)) == dict(iter(model))
    except Exception:  # Validators and serializers can raise anything for input that they do not expect.
        return False
