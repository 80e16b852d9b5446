"""The one rule by which tasks and the API server mask form values."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from airflow_handoff._schema.formats import MASKED_FORM
from airflow_handoff.compat.masking import MASK
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.fields.display import recover_original_values
from airflow_handoff.hitl.question import to_field_name
from airflow_handoff.hitl.shown_masks import ShownMasks
from airflow_handoff.hitl.state import MaskedCells, RequestState, ShownResult
from airflow_handoff.hitl.tables.correction import Correction, Form, Redact
from airflow_handoff.hitl.vote_rounds import list_current_votes

#: ``redact_in_task`` or ``redact_on_server``, which take a value and the names in ``not_secret``.
ProcessMasker = Callable[[Any, Collection[str]], Any]
#: In the HITL row, this keyword of a field's schema has its value with the masks of the task.
_SHOWN_KEYWORD = "x-handoff-shown"
#: This keyword of the field that corrects a table has its ``MaskedCells``.
_CELLS_KEYWORD = "x-handoff-masked-cells"
_ROW_CHANGES, _EXCLUDED_ROWS = PATCH_FIELDS


def build_form_masker(
    redact: ProcessMasker, form: Form, state: RequestState | None = None, not_secret: Collection[str] = ()
) -> Redact:
    """Return the function that masks any values of a form, also invalid ones.

    It masks sensitive names, the format ``password``, the secrets that this process knows, and those that the
    task has masked in the result or the form. It also masks the text that replaces a masked cell.

    :param state: The request's state, unless only its HITL row is available.
    :param not_secret: The names that the Dag exempts, if there is no state.
    """
    result = state.result if state else None
    not_secret = result.not_secret if result else not_secret
    masked_cells = _read_masked_cells(form, state)

    def mask_field(name: str, value: Any) -> Any:
        if value == "":
            return value
        if name == _ROW_CHANGES and isinstance(value, Mapping) and masked_cells:
            value = {key: _mask_retyped_cells(masked_cells, key, cells) for key, cells in value.items()}
        if name in PATCH_FIELDS and isinstance(value, Mapping) and (state is None or state.table):
            # Its keys identify rows, so a row called "Secretary" is no secret.
            return dict(zip(value, redact(list(value.values()), not_secret), strict=True))
        if name in form:
            value = mask_passwords(value, form[name].schema)
        return redact({name: value}, not_secret)[name]

    if state:
        shown = _read_masked_form(state)
        if result:
            shown |= _select_masked_fields(result, result.proposed_value or result.value)
    else:
        shown = {
            name: field.schema[_SHOWN_KEYWORD]
            for name, field in form.items()
            if _SHOWN_KEYWORD in field.schema
        }
    original = recover_original_values(form, list_current_votes(state) if state else ())
    shown_masks = ShownMasks({name: mask_field(name, original.get(name)) for name in shown}, shown)

    def mask_form_values(values: Mapping[str, Any]) -> dict[str, Any]:
        return {name: shown_masks.mask_value(mask_field(name, value)) for name, value in values.items()}

    return mask_form_values


def list_secret_corrections(redact: ProcessMasker, state: RequestState) -> set[str]:
    """Return the fields in which a vote has entered or replaced a masked value."""
    mask_values = build_form_masker(redact, state.question.form, state)
    return {
        name
        for vote in state.votes
        for name, old_and_new in vote.changed.items()
        if any(mask_values({name: value})[name] != value for value in old_and_new)
    }


def mask_correction(correction: Correction, mask_values: Redact) -> Correction:
    """Mask what an approver has entered into a cell of a table, or as the reason for an exclusion."""
    column = correction.column
    if column is None:
        reasons = {"before": correction.before, "after": correction.after}
        return replace(correction, **mask_values({_EXCLUDED_ROWS: reasons})[_EXCLUDED_ROWS])

    def mask_cell(cell: Any) -> Any:
        masked = mask_values({_ROW_CHANGES: {correction.key: {column: cell}}})
        return masked[_ROW_CHANGES][correction.key][column]

    return replace(correction, before=mask_cell(correction.before), after=mask_cell(correction.after))


def add_shown_values(row_params: Mapping[str, Any], state: RequestState) -> dict[str, Any]:
    """Return the form of a HITL row with the task's masks, for the time before and after its state."""
    params = dict(row_params)
    shown = _read_masked_form(state)
    if state.result:
        shown |= _select_masked_fields(state.result, state.result.value)
    keywords_by_field = {name: {_SHOWN_KEYWORD: value} for name, value in shown.items()}
    if masked_cells := _read_masked_cells(state.question.form, state):
        keywords_by_field.setdefault(_ROW_CHANGES, {})[_CELLS_KEYWORD] = masked_cells.model_dump(mode="json")
    for name, keywords in keywords_by_field.items():
        if name in params:
            params[name] = {**params[name], "schema": {**params[name]["schema"], **keywords}}
    return params


def _read_masked_cells(form: Form, state: RequestState | None) -> MaskedCells | None:
    if state is not None:
        return state.table.get_masked_cells() if state.table and state.table.hidden else None
    record = form[_ROW_CHANGES].schema.get(_CELLS_KEYWORD) if _ROW_CHANGES in form else None
    return MaskedCells.model_validate(record) if record else None


def _mask_retyped_cells(masked_cells: MaskedCells, key: str, cells: Any) -> Any:
    if not isinstance(cells, Mapping):
        return cells
    return {column: mask_retyped_cell(masked_cells, key, column, cell) for column, cell in cells.items()}


def mask_retyped_cell(masked_cells: MaskedCells, key: str, column: str, cell: Any) -> Any:
    """Mask the whole text that replaces a masked cell, because any part of it may be a secret.

    A text in which a known secret is already masked stays as it is.
    """
    is_unmasked_text = isinstance(cell, str) and cell != "" and MASK not in cell
    return MASK if is_unmasked_text and masked_cells.has_cell(key, column) else cell


def _read_masked_form(state: RequestState) -> dict[str, Any]:
    """Leave out the fields that correct a result, whose masks follow ``not_secret`` and each revision."""
    if state.masked_form is None:
        return {}
    record = json.loads(state.masked_form)
    MASKED_FORM.check_version(record)
    result_fields = set(map(to_field_name, state.result.edited if state.result else ()))
    return {name: value for name, value in record["values"].items() if name not in result_fields}


def _select_masked_fields(result: ShownResult, shown_json: str | None) -> dict[str, Any]:
    """Return the shown value of each form field that corrects the result, if it has a mask."""
    if not result.edited or shown_json is None or MASK not in shown_json:
        return {}
    value = json.loads(shown_json)
    fields = {to_field_name(key): value if result.markdown else value.get(key) for key in result.edited}
    return {name: item for name, item in fields.items() if MASK in json.dumps(item)}


def mask_passwords(value: Any, schema: Mapping[str, Any]) -> Any:
    """Mask the parts of a JSON value that have the format ``password``."""
    if not has_password_format(schema):
        return value
    return _mask_password_parts(value, [schema], root=schema)


def mask_params(conf: Any, schemas: Iterable[tuple[str, Mapping[str, Any]]]) -> Any:
    """Mask the passwords in a run's configuration, given the name and the schema of each param."""
    for name, schema in schemas:
        if isinstance(conf, Mapping) and name in conf:
            conf = {**conf, name: mask_passwords(conf[name], schema)}
    return conf


def has_password_format(schema: object) -> bool:
    """Return whether any part of a JSON Schema has the format ``password``."""
    if isinstance(schema, Mapping):
        return schema.get("format") == "password" or any(map(has_password_format, schema.values()))
    return isinstance(schema, list | tuple) and any(map(has_password_format, schema))


def _mask_password_parts(value: Any, schemas: Sequence[Any], root: Mapping[str, Any]) -> Any:
    schemas = _expand_schemas(schemas, root)
    if not schemas or value in (None, "") or isinstance(value, bool):
        return value
    if any(schema.get("format") == "password" for schema in schemas):
        return MASK
    if isinstance(value, Mapping):
        return {
            key: _mask_password_parts(item, list(_iter_member_schemas(schemas, key)), root)
            for key, item in value.items()
        }
    if isinstance(value, list):
        return [
            _mask_password_parts(item, list(_iter_item_schemas(schemas, index)), root)
            for index, item in enumerate(value)
        ]
    return value


def _iter_member_schemas(schemas: Sequence[Mapping[str, Any]], key: str) -> Iterator[Any]:
    for schema in schemas:
        yield schema.get("properties", {}).get(key, schema.get("additionalProperties"))


def _iter_item_schemas(schemas: Sequence[Mapping[str, Any]], index: int) -> Iterator[Any]:
    for schema in schemas:
        first_items = schema.get("prefixItems", ())
        yield first_items[index] if index < len(first_items) else schema.get("items")


def _expand_schemas(schemas: Sequence[Any], root: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Add the alternatives of each schema, and the definitions that it refers to."""
    expanded: list[Mapping[str, Any]] = []
    remaining = list(schemas)
    while remaining:
        schema = remaining.pop()
        if not isinstance(schema, Mapping) or schema in expanded:
            continue
        expanded.append(schema)
        for keyword in ("anyOf", "oneOf", "allOf"):
            remaining += schema.get(keyword, ())
        section, _, name = schema.get("$ref", "").removeprefix("#/").partition("/")
        if isinstance(root.get(section), Mapping):
            remaining.append(root[section].get(name))
    return expanded
