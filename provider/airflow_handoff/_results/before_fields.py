"""Compare a dictionary, a dataclass or a model with the ``before`` that it replaces."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass
from typing import Any

from pydantic import BaseModel, PydanticUserError

from airflow_handoff._results import display, keys
from airflow_handoff._results.values import sort_sets, to_jsonable
from airflow_handoff._schema.formats import FIELD_COMPARISON
from airflow_handoff.compat import secrets
from airflow_handoff.hitl import digest
from airflow_handoff.hitl.fields.base import dump_sorted_json
from airflow_handoff.hitl.masking import mask_passwords
from airflow_handoff.hitl.presentation.field_changes import (
    FieldComparison,
    FieldDifference,
    Fields,
    find_field_differences,
)
from airflow_handoff.hitl.state import ShownResult

_XCOM_KEY = "handoff_fields"
#: The comparison is part of the request's state, which every list loads.
_MAX_DIFFERENCES = 200
_MAX_VALUE_CHARS = 150_000


def has_fields(value: object) -> bool:
    """Return whether a value is compared by field."""
    return isinstance(value, Mapping) or keys.has_named_fields(value)


@dataclass(frozen=True)
class BeforeFields:
    """The JSON values of ``before``. A later process needs neither its class nor its secrets to use them.

    :param shown: The *real* values with secrets masked.
    :param types: A JSON Schema with their labels and formats.
    """

    real: dict[str, Any]
    shown: dict[str, Any]
    types: dict[str, Any]

    @classmethod
    def from_value(cls, before: Any, result: Any, not_secret: Collection[str]) -> BeforeFields:
        """Convert and mask ``before``, which may also be the XCom of an earlier round."""
        if _is_xcom(before):
            return cls.from_xcom(before)
        types = display.infer_schema([before])
        real = _convert_to_json(before)
        # Mask it under its own names first, because an alias of the result may not sound like a secret.
        shown = _match_result_fields(secrets.redact_in_task(mask_passwords(real, types), not_secret), result)
        shown = mask_passwords(shown, display.infer_schema([result]))
        shown = mask_passwords(shown, _build_declared_schema(result))
        shown = secrets.redact_in_task(_match_result_fields(shown, result), not_secret)
        return cls(_match_result_fields(real, result), shown, types)

    @classmethod
    def from_xcom(cls, value: Mapping[str, Any]) -> BeforeFields:
        """Reverse :meth:`to_xcom`."""
        FIELD_COMPARISON.check_version(value)
        return cls(**json.loads(value[_XCOM_KEY]))

    def to_xcom(self) -> dict[str, Any]:
        """Return the values as JSON text, because databases reorder keys and reformat numbers."""
        return {"version": FIELD_COMPARISON.version, _XCOM_KEY: json.dumps(asdict(self))}

    def build_attachment(self) -> str:
        """Return the masked values. The keys are sorted, so that a retry gets the same digest."""
        return json.dumps(self.shown, ensure_ascii=False, indent=2, sort_keys=True) + "\n"

    def add_comparison(self, shown_result: ShownResult, result: Any) -> ShownResult:
        """Return *shown_result* with the fields in which *result* differs."""
        shown = json.loads(shown_result.value or "{}")
        types = display.infer_schema([result])
        if shown_result.edited and not display.has_form_field_per_key(result, shown_result.edited):
            shown = shown.get(display.VALUE_FIELD, {})
        new = Fields(_convert_to_json(result), _sort_sets(shown, result))
        differences = list(find_field_differences(Fields(self.real, self.shown), new, [types, self.types]))
        comparison = FieldComparison(
            version=FIELD_COMPARISON.version,
            before_digest=digest.hash_value(self.to_xcom()),
            differences=tuple(_drop_large_values(differences[:_MAX_DIFFERENCES])),
            omitted_count=len(differences[_MAX_DIFFERENCES:]),
        )
        comparison_json = comparison.model_dump_json(exclude_defaults=True)
        return shown_result.model_copy(update={"comparison": comparison_json})


def has_masked_fields(before: Any) -> bool:
    """Return whether *before* is the XCom of fields with a secret, which no masker finds in its JSON text."""
    if not _is_xcom(before):
        return False
    fields = BeforeFields.from_xcom(before)
    return fields.real != fields.shown


def _is_xcom(value: object) -> bool:
    return isinstance(value, Mapping) and value.keys() == {"version", _XCOM_KEY}


def _convert_to_json(value: Any) -> Any:
    return _sort_sets(to_jsonable(value), value)


def _build_declared_schema(result: Any) -> dict[str, Any]:
    """Return a model's own schema, which also has the password fields of nested models that are absent."""
    if not isinstance(result, BaseModel):
        return {}
    try:
        return result.model_json_schema(mode="serialization")
    except PydanticUserError:  # Not every type has a schema.
        return {}


def _sort_sets(json_value: Any, value: Any) -> Any:
    """Sort sets as text, even those of numbers, because stored digests cover this order."""
    return sort_sets(json_value, value, dump_sorted_json)


def _match_result_fields(json_value: Any, result: Any) -> Any:
    """Write the fields as the result's models do: under their alias, and without what they never release."""
    if hasattr(result, "get_secret_value"):
        return str(result)
    if isinstance(json_value, list) and isinstance(result, list | tuple) and result:
        return [_match_result_fields(item, result[0]) for item in json_value]
    if not isinstance(json_value, dict):
        return json_value
    keys_by_name = keys.get_keys_by_name(result)
    fields = keys.get_field_values(result)
    excluded_names = _list_excluded_names(result)
    renamed = {}
    for name, item in json_value.items():
        if name in excluded_names:
            continue
        alias = keys_by_name.get(name, name)
        key = name if alias in json_value else alias
        renamed[key] = _match_result_fields(item, fields.get(key))
    return renamed


def _list_excluded_names(result: Any) -> set[str]:
    if not isinstance(result, BaseModel):
        return set()
    model = type(result)
    names = [name for name, field in model.model_fields.items() if field.exclude]
    return {
        key
        for name in names
        for key in (name, keys.get_input_key(model, name), keys.get_json_key(model, name))
    }


def _drop_large_values(differences: Iterable[FieldDifference]) -> Iterator[FieldDifference]:
    remaining_chars = _MAX_VALUE_CHARS
    for difference in differences:
        chars = len(dump_sorted_json([difference.before, difference.after]))
        if difference.is_too_large or chars > remaining_chars:
            yield FieldDifference(label=difference.label, action=difference.action, is_too_large=True)
        else:
            remaining_chars -= chars
            yield difference
