"""Build the model of a form from an answer, and pass it to the next task.

Airflow stores a model's dump, and validates that dump in the task that reads it. This loses a field that has
an alias, is secret or is excluded, and applies each validator a second time.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pydantic import AliasChoices, AliasPath, BaseModel

from airflow_handoff._results import encoding, keys
from airflow_handoff._results.forms import form_secrets, modelform
from airflow_handoff.compat import comms


class FilledForm:
    """A model, with the form values that it was built from.

    :raises ValueError: If the model does not accept the values.
    """

    def __init__(self, model_class: type[BaseModel], values: Mapping[str, Any]) -> None:
        self._values = nest_alias_paths(
            model_class, form_secrets.drop_untouched_defaults(model_class, values)
        )
        try:  # A validator can change its input in place.
            self.model: BaseModel = modelform.validate_as(model_class, copy.deepcopy(self._values))
        except ValueError:
            raise
        except Exception as error:
            raise ValueError(f"{modelform.describe_exception(error)}.") from error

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


def nest_alias_paths(annotation: Any, values: Any) -> Any:
    """Return form values, at any depth, as the models in *annotation* accept them.

    :raises ValueError: If two fields read different values from the same place.
    """
    return keys.convert_model_data([annotation], values, _nest_fields)


def _nest_fields(models: Sequence[type[BaseModel]], values: dict[str, Any]) -> dict[str, Any]:
    model = max(models, key=lambda alternative: len(_map_input_keys(alternative).keys() & values.keys()))
    nested = dict(values)
    placements = []
    for key, name in _map_input_keys(model).items():
        if key in values:
            value = nest_alias_paths(model.model_fields[name].annotation, nested.pop(key))
            placements.append((key, _find_input_path(model, name), value))
    for _, alias, value in placements:
        nested = _put_value(nested, alias.path, value)
    for key, alias, value in placements:
        stored_value = alias.search_dict_for_path(nested)
        if stored_value is not value and stored_value != value:
            raise ValueError(
                f"field {key!r} cannot be passed on, because its alias overlaps that of another field. "
                f"Give each field of {model.__name__} its own alias."
            )
    return nested


def _map_input_keys(model: type[BaseModel]) -> dict[str, str]:
    return {keys.get_input_key(model, name): name for name in model.model_fields}


def _find_input_path(model: type[BaseModel], name: str) -> AliasPath:
    config = model.model_config
    accepts_name = config.get("populate_by_name") or config.get("validate_by_name")
    alias = model.model_fields[name].validation_alias
    choices = alias.choices if isinstance(alias, AliasChoices) else [alias]
    paths = [choice for choice in choices if isinstance(choice, AliasPath)]
    if accepts_name or len(paths) < len(choices):
        return AliasPath(keys.get_input_key(model, name))
    return paths[0]


def _put_value(container: Any, path: Sequence[str | int], value: Any) -> Any:
    """Return a copy of *container* that has *value* at *path*."""
    if not path:
        return value
    step, *rest = path
    if isinstance(step, str):
        fields = container if isinstance(container, dict) else {}
        return {**fields, step: _put_value(fields.get(step), rest, value)}
    items = list(container) if isinstance(container, list) else []
    length = step + 1 if step >= 0 else len(items) - step
    items += [None] * (length - len(items))
    items[step] = _put_value(items[step], rest, value)
    return items
