"""The table in a result of ``@task.approval``: find its rows, describe them, and apply a patch by key."""

from __future__ import annotations

import contextlib
import difflib
import functools
import json
import math
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any

from airflow.sdk import Param

from airflow_handoff._results import corrections, display
from airflow_handoff.compat import secrets
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields import tables
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.files import MB, File
from airflow_handoff.hitl.question import json_problems
from airflow_handoff.hitl.result import ENGLISH
from airflow_handoff.hitl.review import CHANGES, EXCLUDED, Patch, Review, Row, keyed
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.text import cut, titled

MAX_ROWS, MAX_COLUMNS, MAX_BYTES = 2_000, 30, 2 * MB
#: How much of a table the request's state has, for the channels that do not show all of it.
_PREVIEW_ROWS, _PREVIEW_CHARS, _LISTED_CHANGES = 20, 16_000, 10
#: Stores a file under a name.
Store = Callable[[str, bytes], File]


@dataclass(frozen=True)
class Table:
    """The rows of a result as Python objects.

    :param field: The field of *result* that has the rows, or ``None`` if it is the list itself.
    :param key: The column that identifies a row. Without one, rows are numbered.
    :param hint: The annotation of *result*.
    """

    result: Any
    field: str | None
    key: str | None
    before: Any = None
    hint: Any = None

    @classmethod
    def find(cls, result: Any, row_key: str | None, edit: Any, before: Any, hint: Any) -> Table | None:
        """Return the table that *row_key* or the columns in *edit* refer to, if they refer to one.

        :raises InvalidQuestion: If the result has no rows where *row_key* says.
        """
        fields = corrections.fields_of(result)
        if row_key is None:
            for name in _names(edit):
                field, column = _split(name, fields)
                is_column = name != corrections.VALUE_FIELD and name not in fields and column
                if is_column and _is_rows(fields[field] if field else result):
                    return cls(result, field and corrections.json_key(result, field), None, None, hint)
            return None
        field, column = _split(row_key, fields)
        rows = _checked_rows(fields[field] if field else result, row_key)
        table = cls(result, field and corrections.json_key(result, field), column, before, hint)
        key = corrections.json_key(next(iter([*rows, *table.old_rows]), None), column)
        return replace(table, key=key)

    @property
    def key_columns(self) -> tuple[str, ...]:
        """The columns that identify a row."""
        return (self.key,) if self.key else ()

    @functools.cached_property
    def rows(self) -> list[Any]:
        """The proposed rows."""
        return list(corrections.fields_of(self.result)[self.field] if self.field else self.result)

    @functools.cached_property
    def old_rows(self) -> list[Any]:
        """The rows of ``before``, which is a list or has the shape of the result."""
        if self.before is None:
            return []
        rows = _checked_rows(corrections.fields_of(self.before).get(self.field or "", self.before), "before")
        return [_like(next(iter(self.rows), None), row) for row in rows]

    def split_edit(self, edit: Any) -> tuple[list[str], list[str]]:
        """Return the other fields and the columns that *edit* makes editable.

        :raises InvalidQuestion: If it names the key or an unknown column.
        """
        fields, first = corrections.fields_of(self.result), next(iter(self.rows), None)
        available = [name for name in self._inputs if name != self.key] if edit else []
        if edit is True:
            names = corrections.editable_names(self.result) if self.field else ()
            return [name for name in names if name != self.field], available
        others, columns = list[str](), list[str]()
        for name in _names(edit):
            field, column = _split(name, fields) if name not in fields else (name, "")
            if (field and corrections.json_key(self.result, field)) != self.field:
                others.append(name)
            elif not column:
                columns += available
            elif (column := corrections.json_key(first, column)) in available:
                columns.append(column)
            elif self.rows:
                raise InvalidQuestion(f'"edit" names {name!r}, but the editable columns are {available!r}.')
        return others, [name for name in available if name in columns]

    @functools.cached_property
    def _row_hint(self) -> Any:
        return corrections.row_hint(self.result, self.field, self.hint)

    @functools.cached_property
    def _inputs(self) -> dict[str, dict[str, Any]]:
        return corrections.column_schemas(self.rows, self._row_hint)

    def described(self, editable: Sequence[str], store: Store, *, allow_exclude: bool) -> ShownTable:
        """Store the proposed rows and ``before``, and return what the request needs to show them.

        :raises InvalidQuestion: If the rows exceed a limit or are not identified by their key.
        """
        for what, count in (("The result", len(self.rows)), ('"before"', len(self.old_rows))):
            if count > MAX_ROWS:
                raise InvalidQuestion(f"{what} has {count:,} rows. The limit is {MAX_ROWS:,}.")
        kinds = {dict if isinstance(row, Mapping) else type(row) for row in self.rows}
        for number, row in enumerate(self.old_rows if allow_exclude and kinds else (), 1):
            if (dict if isinstance(row, Mapping) else type(row)) not in kinds:
                raise InvalidQuestion(
                    f'Row {number} of "before" is not a valid {type(self.rows[0]).__name__}, so excluding '
                    "its change would release a row of another type."
                )
        columns = display.schema([*self.rows, *self.old_rows]).get("properties", {})
        if len(columns) > MAX_COLUMNS:
            raise InvalidQuestion(f"The table has {len(columns)} columns. The limit is {MAX_COLUMNS}.")
        columns |= {name: self._inputs[name] for name in editable}
        proposed = self._plain(self.rows, columns, "The result")
        before = None if self.before is None else self._plain(self.old_rows, columns, '"before"')
        file = store("proposed.json", _dumps(proposed))
        table = ShownTable(
            label=titled(self.field or "rows"),
            field=self.field,
            key=self.key,
            columns=json.dumps(columns),
            editable=tuple(editable),
            allow_exclude=allow_exclude,
            proposed=file,
            before=None if before is None else store("before.json", _dumps(before)),
            released=file.model_copy(update={"name": "released.json"}),
            rows=len(proposed),
        )
        rows = keyed(proposed, self.key_columns)
        review = Review(
            table, rows, None if before is None else keyed(before, self.key_columns), rows, Patch()
        )
        differences = Counter(filter(None, map(review.difference, review.keys)))
        return _summarized(review).model_copy(update={"differences": dict(differences)})

    def _plain(self, rows: Sequence[Any], columns: Mapping[str, Any], what: str) -> list[Row]:
        """Return rows as JSON values, after checking them against the limits."""
        plain, seen = display.to_json(rows), dict[str, int]()
        if (size := len(_dumps(plain))) > MAX_BYTES:
            raise InvalidQuestion(
                f"{what} has {size / MB:.1f} MB of rows. The limit is {MAX_BYTES // MB} MB."
            )
        masked = _masked(plain, columns)
        for number, (row, shown) in enumerate(zip(plain, masked, strict=True), 1):
            if nested := [name for name, value in row.items() if isinstance(value, dict | list)]:
                raise InvalidQuestion(
                    f"{what} has a nested value in row {number}, column {nested[0]!r}. Convert it to text."
                )
            cells = corrections.fields_of(rows[number - 1]).items()
            if odd := [
                name for name, one in cells if isinstance(one, float | Decimal) and not math.isfinite(one)
            ]:
                raise InvalidQuestion(
                    f"{what} has NaN or infinity in row {number}, column {odd[0]!r}. Replace it with None."
                )
            if self.key is None:
                continue
            if row.get(self.key) in (None, ""):
                raise InvalidQuestion(
                    f'{what} has no {self.key!r} in row {number}, which "row_key" requires. The columns are '
                    f"{list(columns)!r}."
                )
            key = to_text(row[self.key])
            if shown[self.key] != row[self.key] or json_problems({key: None}):
                raise InvalidQuestion(
                    f"{what} has a {self.key!r} in row {number} that is masked as a secret or cannot be "
                    'stored. Choose another "row_key".'
                )
            if seen.setdefault(key, number) != number:
                raise InvalidQuestion(
                    f"{what} has the {self.key} {key!r} in rows {seen[key]} and {number}. "
                    '"row_key" must be unique.'
                )
        return masked

    def _by_key(self, rows: Sequence[Any]) -> dict[str, Any]:
        return dict(zip(keyed(display.to_json(rows), self.key_columns), rows, strict=True))

    def patched(self, review: Review, patch: Patch) -> list[Any]:
        """Return the rows that a valid patch releases.

        :raises ValueError: If a row's model rejects a correction.
        """
        proposed, old = self._by_key(self.rows), self._by_key(self.old_rows)
        correct, rows = corrections.row_corrector(self.rows, self._row_hint), []
        for key in review.released_keys(patch):
            if key in patch.excluded or key not in patch.changes:
                rows.append((old if key in patch.excluded else proposed)[key])
                continue
            try:
                rows.append(correct(proposed[key], patch.changes[key]))
            except ValueError as error:
                raise ValueError(f"row {key!r}: {error}") from None
        return rows

    def after(self, final: Any, review: Review, patch: Patch, store: Store) -> Review:
        """Store the rows of the corrected result and their patch, and return the review with them."""
        table, rows = review.table, list(review.proposed.values())
        files = {"released": table.proposed.model_copy(update={"name": "released.json"}), "patch": None}
        if patch != Patch():
            rows = self._masked_like(review, patch, display.to_json(Table(final, self.field, self.key).rows))
            files["released"] = store("released.json", _dumps(rows))
            files["patch"] = store("changes.json", _dumps(patch.values()))
        found = replace(
            review, table=table.model_copy(update=files), released=keyed(rows, self.key_columns), patch=patch
        )
        return replace(found, table=_summarized(found))

    def _masked_like(self, review: Review, patch: Patch, rows: list[Row]) -> list[Row]:
        """Show unchanged cells as before. This process does not know the secrets that the function read."""
        new, old = (keyed(display.to_json(one), self.key_columns) for one in (self.rows, self.old_rows))
        found: list[Row] = []
        for (key, row), masked in zip(
            keyed(rows, self.key_columns).items(), _masked(rows, review.columns), strict=True
        ):
            plain, shown = (old, review.before or {}) if key in patch.excluded else (new, review.proposed)
            same = {name for name, value in plain.get(key, {}).items() if row.get(name) == value}
            found.append(
                {**masked, **{name: value for name, value in shown.get(key, {}).items() if name in same}}
            )
        return found

    def difference(self, final: Any, patch: Patch) -> dict[str, Any]:
        """Return the corrected fields and, by row key, the corrected cells of the released rows."""
        old, new = (
            keyed(display.to_json(one.rows), self.key_columns) for one in (self, replace(self, result=final))
        )
        cells = {
            key: {name: {"before": old[key].get(name), "after": new[key].get(name)} for name in names}
            for key, names in patch.changes.items()
            if key in new and key not in patch.excluded
        }
        if self.field is None:
            return cells
        fields = corrections.difference(self.result, final)
        return {name: one for name, one in fields.items() if name != self.field} | cells

    def excluded(self, patch: Patch, author: Callable[[str], str | None]) -> list[dict[str, Any]]:
        """List the excluded rows. A mapping keeps its Python values, and a model becomes JSON values."""
        found = []
        proposed = self._by_key(self.rows)
        for key, row in {**proposed, **self._by_key(self.old_rows), **proposed}.items():
            if key in patch.excluded:
                plain = row if isinstance(row, Mapping) else display.to_json(row)
                found.append(
                    {"key": plain[self.key], "row": plain, "reason": patch.excluded[key], "by": author(key)}
                )
        return found


def patch_form(table: ShownTable) -> dict[str, Param]:
    """Return the form fields that correct *table*."""
    row = f"<{table.key or 'row number'}>"
    fields = {}
    if table.editable:
        example = f'{{"{row}": {{"{table.editable[0]}": <new value>}}}}'
        fields[CHANGES] = f"All corrections, as {example}. Editable columns: {', '.join(table.editable)}."
    if table.allow_exclude:
        fields[EXCLUDED] = f'All excluded rows, as {{"{row}": "<reason>"}}.'
    return {name: Param({}, description=text, type="object") for name, text in fields.items()}


def text_difference(before: str, after: str) -> str:
    """Return a unified diff of two texts, with secrets masked."""
    old, new = (str(secrets.redacted(text)).splitlines(keepends=True) for text in (before, after))
    lines = difflib.unified_diff(old, new, "before", "after")
    marked = (line if line.endswith("\n") else f"{line}\n\\ No newline at end of file\n" for line in lines)
    return "".join(marked) or "No differences.\n"


def _summarized(review: Review) -> ShownTable:
    """Add the counts, the first changes and the first rows to a table's description."""
    changes = list(review.changes(Patch(), review.patch))
    rows = list(review.released.values())[:_PREVIEW_ROWS]
    while len(preview := tables.of_rows(review.columns, rows, ENGLISH)) > _PREVIEW_CHARS:
        rows.pop()
    listed = tuple(cut(str(review.described(one, ENGLISH)), 300) for one in changes[:_LISTED_CHANGES])
    summary = {"released_rows": len(review.released), "change_count": len(changes), "changes": listed}
    return review.table.model_copy(update={**summary, "preview": preview, "preview_rows": len(rows)})


def _masked(rows: Sequence[Row], columns: Mapping[str, Any]) -> list[Row]:
    """Mask secrets, and restore the order of the columns, which the database may have changed."""
    return list(secrets.redacted([{name: row[name] for name in columns if name in row} for row in rows]))


def _dumps(value: Any) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace")


def _like(example: Any, row: Any) -> Any:
    """Convert a mapping to the model or dataclass of the other rows, if it is valid as one."""
    if isinstance(row, Mapping) and not isinstance(example, Mapping | None):
        with contextlib.suppress(TypeError, ValueError):
            return type(example)(**row)
    return row


def _names(edit: Any) -> list[str]:
    return [] if isinstance(edit, bool) or not edit else [edit] if isinstance(edit, str) else list(edit)


def _split(path: str, fields: Mapping[str, Any]) -> tuple[str | None, str]:
    """Split ``invoices.number`` into a field of the result and a column. Either may contain a dot."""
    field = next((name for name in fields if path.startswith(f"{name}.")), None)
    return field, path if field is None else path[len(field) + 1 :]


def _is_rows(value: Any) -> bool:
    return isinstance(value, list | tuple) and all(map(corrections.fields_of, value))


def _checked_rows(value: Any, what: str) -> list[Any]:
    if _is_rows(value):
        return list(value)
    if hasattr(value, "columns"):
        advice = "Use df.to_dicts() for Polars, or pyarrow.Table.from_pandas(df).to_pylist() for pandas."
    elif fields := [name for name, item in corrections.fields_of(value).items() if item and _is_rows(item)]:
        advice = f'Name the field too, as in "{fields[0]}.{what}".'
    else:
        advice = "Each row must be a dictionary with string keys, a dataclass or a Pydantic model."
    raise InvalidQuestion(f"{what!r} needs a list of rows, but found a {type(value).__name__}. {advice}")
