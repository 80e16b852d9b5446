"""The HTML controls of a form: their initial state, and the values that a submission stands for.

A control that is submitted as it was rendered yields its original value. Whatever a browser cannot represent,
such as microseconds or the UTC offset, therefore changes only if the user edits that value.
"""

from __future__ import annotations

import functools
import mimetypes
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from msgspec import UNSET
from starlette.datastructures import QueryParams

from airflow_handoff._utils.text import capitalize_first
from airflow_handoff.compat.masking import MASK
from airflow_handoff.hitl.fields import FieldType, Formats, InvalidInput, Path, resolve_field_type
from airflow_handoff.hitl.fields.alignment import align_items
from airflow_handoff.hitl.fields.base import Choice, dump_sorted_json
from airflow_handoff.hitl.fields.containers import ListType, Record
from airflow_handoff.hitl.fields.files import FileType, parse_control_text
from airflow_handoff.hitl.fields.rendering import fits_control
from airflow_handoff.hitl.fields.schema import list_json_types
from airflow_handoff.hitl.fields.untyped import LinesOrJson, TextOrJson
from airflow_handoff.hitl.presentation.markdown import MAX_UNSCROLLED_ROWS
from airflow_handoff.hitl.presentation.prose import describe_whitespace
from airflow_handoff.hitl.presentation.sentences import has_several_sentences
from airflow_handoff.hitl.presentation.text import reveal_invisible, truncate_at_word
from airflow_handoff.hitl.presentation.text_changes import MAX_SHORT_CHARS
from airflow_handoff.hitl.question import COMMENT, MAX_INPUT_BYTES, FormField
from airflow_handoff.hitl.uploads import Upload
from airflow_handoff.hitl.values import find_input_errors
from airflow_handoff.server.pages.request.notation import Notation

#: A list that is too large to be an answer is edited as JSON, unless it has at most this many rows.
_MAX_OVERSIZED_ROWS = 200
MAX_ROWS = 1_000
#: Strings that may be longer than this get a text area.
_LONG_TEXT_CHARS = 200
#: A long run of text without a symbol for a hidden character.
_ORDINARY_TEXT = re.compile(r"([^][␣⇥↵]{12})[^][␣⇥↵]{8,}([^][␣⇥↵]{12})")
#: How a task stores the reason why it has refused a value.

_DATE = r"\d{4}-\d\d-\d\d"
_TIME = r"\d\d:\d\d(:\d\d)?"
_PICKER_PATTERNS = {"date": _DATE, "time": _TIME, "datetime-local": f"{_DATE}T{_TIME}"}


@dataclass
class Control:
    """A single input.

    :param id: The HTML name and ID. It consists of positions, because field names may contain anything.
    :param original: The current value, or ``UNSET``.
    :param required: Whether the value must be present in its parent.
    :param texts: The content of the control, as a browser submits it.
    :param is_secret: Whether messages must not repeat the content. See ``unsent/passwords.py``.
    """

    id: str
    label: str
    kind: FieldType
    original: Any
    required: bool
    formats: Formats
    description: str | None = None
    texts: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    is_comment: bool = False
    is_secret: bool = False

    def __post_init__(self) -> None:
        self.texts = self.initial_texts

    @property
    def widget(self) -> str:
        """The name of the template branch that renders the control."""
        if self.kind.control == "text" and self._takes_line_breaks():
            return "long"
        return self.kind.control

    @property
    def lone_text_widget(self) -> str:
        """The widget if the control has the whole result. A long one is prose even as a single sentence."""
        if self.widget == "text" and self._is_free_text and _is_long_text(self.current):
            return "long"
        return self.widget

    @property
    def _is_free_text(self) -> bool:
        return self.kind.schema.keys().isdisjoint(("format", "pattern"))

    def _takes_line_breaks(self) -> bool:
        schema = self.kind.schema
        if schema.get("format") == "multiline" or schema.get("maxLength", 0) > _LONG_TEXT_CHARS:
            return True
        text = self.initial_texts[0]
        if self.is_comment or "\n" in text:
            return True
        return self._is_free_text and self._has_several_sentences

    @functools.cached_property  # Templates read the widget many times.
    def _has_several_sentences(self) -> bool:
        return has_several_sentences(self.initial_texts[0])

    @property
    def hint(self) -> str:
        """Instructions for the input."""
        return self.kind.format_hint(self.formats)

    @property
    def is_password(self) -> bool:
        """Whether to hide what is typed. A password input would drop the line breaks of a value."""
        has_format = self.kind.schema.get("format") == "password"
        is_text = self.kind.control == "text" or isinstance(self.kind, TextOrJson)
        return has_format and is_text and "\n" not in self.texts[-1]

    @property
    def suggestions(self) -> list[str]:
        """The examples that a text input offers."""
        examples = self.kind.schema.get("examples", ()) if self.widget == "text" else ()
        return [example for example in examples if isinstance(example, str)]

    @property
    def concealed(self) -> str:
        """What the input does not show of its value: a fraction of a second, or hidden characters."""
        value = self.current
        if not isinstance(value, str) or self.kind.control == "choice" or fits_control(value):
            return ""
        if self.widget in _PICKER_PATTERNS:
            fraction = re.search(r"\.\d+", value)
            return f"+ 0{fraction[0]} s" if fraction else ""
        visible_text = reveal_invisible(value)
        if visible_text == value:
            return ""
        return _ORDINARY_TEXT.sub(r"\1…\2", visible_text)

    @property
    def whitespace_note(self) -> str:
        """Names the whitespace that the input keeps without showing it, such as CRLF."""
        values = self.current if self.widget == "lines" and self.current else [self.current]
        if self.is_password or self.widget == "choice":
            return ""
        return describe_whitespace(value for value in values if isinstance(value, str))

    @property
    def needs_full_width(self) -> bool:
        """Whether the text is too long for a column of the form."""
        return self.widget == "text" and len(self.texts[-1]) > MAX_SHORT_CHARS

    @property
    def has_picker(self) -> bool:
        """Whether to use the browser's date or time picker, which discards text that it cannot represent."""
        pattern = _PICKER_PATTERNS.get(self.widget)
        if pattern is None:
            return False
        if self.blank:
            return True
        return not self.errors and re.fullmatch(pattern, self.texts[-1]) is not None

    @property
    def current(self) -> Any:
        """The original value, or ``None`` if there is none."""
        return None if self.original is UNSET else self.original

    @property
    def must_fill(self) -> bool:
        """Whether the control starts empty and must not stay empty."""
        if self.widget == "boolean" and "const" in self.kind.schema:
            return True
        if self.current == "" and self.kind.schema.get("minLength") and not self.kind.nullable:
            return True
        if self.original is None and self.widget == "json" and not list_json_types(self.kind.schema):
            return False
        can_be_empty = self.kind.nullable or self.widget in ("boolean", "fixed", "choices", "table", "lines")
        return self.required and self.current is None and not can_be_empty

    @property
    def is_checkbox(self) -> bool:
        """Whether it consists of checkboxes, which browsers omit if they are not checked."""
        return self.widget in ("boolean", "choices")

    @property
    def masked_texts(self) -> list[str]:
        """The content for a message."""
        if self.is_secret:
            return [MASK]
        return Notation.from_type(self.kind).format_texts(self.texts, self.formats)

    @property
    def touched(self) -> bool:
        """Whether the content differs from what was rendered."""
        return self.texts != self.initial_texts

    @property
    def blank(self) -> bool:
        """Whether nothing is entered."""
        return self.widget == "fixed" or not "".join(self.texts).strip()

    def load_form_data(self, form_data: QueryParams) -> None:
        """Load the submitted content."""
        if self.widget != "fixed" and (self.id in form_data or self.is_checkbox):
            self.texts = [normalize_newlines(text) for text in form_data.getlist(self.id)]

    def fill(self, value: Any) -> None:
        """Show *value* as if the user had entered it."""
        self.texts = replace(self, original=value).texts

    def parse_value(self) -> Any:
        """Return the entered value. If it is omitted or invalid, return ``UNSET`` and record any error."""
        if not self.touched and (self.current is not None or not self.required):
            return self.original
        try:
            return self._get_empty_value() if self.blank else self._parse_texts()
        except InvalidInput as error:
            self.errors.append(str(error))
            return UNSET

    def walk(self) -> Iterator[Control]:
        """Yield this control and all controls in it."""
        yield self

    def find_control(self, path: Path) -> Control:
        """Return the innermost control for a location in the value."""
        return self

    def add_error(self, path: Path, message: str) -> None:
        """Record an error. *path* is the last step to the wrong part of the value."""
        self.errors.append(message)

    def iter_inputs(self) -> Iterator[tuple[str, str]]:
        """Yield the names and values that a browser would submit for this control alone."""
        return ((self.id, text) for text in self.texts)

    def describe_edits(self) -> Iterator[str]:
        """Describe what the user has changed."""
        if self.touched:
            yield f"{self.label}: {quote_texts(self.masked_texts)}"

    def copy_edits(self, old: Control) -> Iterator[str]:
        """Copy the changes from the control of an earlier value, and describe those that conflict."""
        if type(old) is not type(self):
            yield from (f"{edit} was not kept." for edit in old.describe_edits())
        elif old.touched and self.kind.are_equal(self.current, old.current):
            self.texts = old.texts
        elif old.touched and old.texts != self.texts:
            yield describe_conflict(self.label, old.masked_texts, self.masked_texts)

    @property
    def initial_texts(self) -> list[str]:
        """The content before the user's changes."""
        if self.kind.control == "boolean":
            return ["true"] if self.current else []
        return [normalize_newlines(self.kind.format_for_input(self.current, self.formats))]

    def _parse_texts(self) -> Any:
        text = self.texts[-1]
        # Browsers do not tell line endings apart, so an edited text keeps those of the original.
        if isinstance(self.current, str) and set(re.findall(r"\r?\n", self.current)) == {"\r\n"}:
            text = text.replace("\n", "\r\n")
        return self.kind.parse(text, self.formats)

    def _get_empty_value(self) -> Any:
        if self.widget == "fixed":
            return self.kind.schema["const"]
        if self.widget == "boolean":
            return False
        if self.kind.nullable or (self.original is None and self.widget == "json"):
            return None
        if isinstance(self.kind, ListType) or (isinstance(self.kind, LinesOrJson) and self.current):
            return []
        if self.kind.control == "text" and self.current is not None:
            return ""
        if self.required:
            raise InvalidInput("This field is required")
        return UNSET


class ScalarListControl(Control):
    """A list as checkboxes if its items are choices, or else as one line per item."""

    kind: ListType

    @property
    def widget(self) -> str:
        """``choices`` or ``lines``."""
        return "choices" if isinstance(self.kind.item_type, Choice) else "lines"

    @property
    def hint(self) -> str:
        """Instructions for the input."""
        return "One per line." if self.widget == "lines" else ""

    @property
    def touched(self) -> bool:
        """Whether the content differs. Browsers submit checkboxes in the order of the page."""
        return set(self.texts) != set(self.initial_texts)

    @property
    def initial_texts(self) -> list[str]:
        """The content before the user's changes."""
        items = [self.kind.item_type.format_for_input(item, self.formats) for item in self.current or ()]
        return items if self.widget == "choices" else ["\n".join(items)]

    def _parse_texts(self) -> list[Any]:
        item_type = self.kind.item_type
        values_by_text = {
            item_type.format_for_input(value, self.formats): value for value in self.current or ()
        }
        values = []
        for number, line in self._list_lines():
            try:
                is_unchanged = line in values_by_text
                values.append(
                    values_by_text[line] if is_unchanged else item_type.parse(line.strip(), self.formats)
                )
            except InvalidInput as error:
                raise InvalidInput(f"Line {number}: {error}") from None
        return values

    def _list_lines(self) -> list[tuple[int, str]]:
        lines = (line for text in self.texts for line in text.split("\n"))
        return [(number, line) for number, line in enumerate(lines, 1) if line.strip()]

    def add_error(self, path: Path, message: str) -> None:
        """Name the line of an item."""
        lines = self._list_lines()
        if self.widget == "lines" and path and isinstance(index := path[0], int) and index < len(lines):
            message = f"Line {lines[index][0]}: {message}"
        self.errors.append(message)


class FileControl(Control):
    """A hidden input with the value of an uploaded file. ``file_inputs.py`` or a script fills it."""

    kind: FileType

    @property
    def upload(self) -> Upload | None:
        """The file that it has."""
        return parse_control_text(self.texts[-1])

    @property
    def accepted_types(self) -> str:
        """The attribute ``accept``. A phone offers its camera only for the media type of an image."""
        media_types = (mimetypes.types_map.get(extension, "") for extension in self.kind.extensions)
        image_types = [media_type for media_type in media_types if media_type.startswith("image/")]
        return ",".join(dict.fromkeys([*self.kind.extensions, *image_types]))

    def load_form_data(self, form_data: QueryParams) -> None:
        """Load the submitted value, unless the user has removed the file."""
        super().load_form_data(form_data)
        if f"{self.id}-remove" in form_data:
            self.texts = [""]


class GroupControl(Control):
    """The controls of a nested model."""

    kind: Record

    def __post_init__(self) -> None:
        self.children: dict[str, Control] = {}
        for index, (name, kind) in enumerate(self.kind.members.items()):
            if self.current is not None:
                value = self.current.get(name, UNSET)
            elif kind.schema:
                value = kind.schema.get("default", UNSET)
            else:
                value = None
            required = name in self.kind.schema.get("required", ())
            label = f"{self.label}, {kind.format_label(name)}"
            self.children[name] = create_control(
                f"{self.id}-{index}", label, kind, value, required, self.formats
            )

    @property
    def touched(self) -> bool:
        """Whether any member was edited."""
        return any(child.touched for child in self.children.values())

    @property
    def blank(self) -> bool:
        """Whether an optional model was left out or cleared."""
        is_left_out = self.current is None and not self.touched
        return self.kind.nullable and (is_left_out or all(child.blank for child in self.children.values()))

    def load_form_data(self, form_data: QueryParams) -> None:
        """Load the submitted content of each member."""
        for child in self.children.values():
            child.load_form_data(form_data)

    def fill(self, value: Any) -> None:
        """Fill in each member."""
        members = value if isinstance(value, Mapping) else {}
        for name, child in self.children.items():
            child.fill(members.get(name))

    def walk(self) -> Iterator[Control]:
        """Yield this control and all controls in it."""
        yield self
        for child in self.children.values():
            yield from child.walk()

    def find_control(self, path: Path) -> Control:
        """Return the innermost control for a location in the value."""
        if path and path[0] in self.children:
            return self.children[str(path[0])].find_control(path[1:])
        return self

    def describe_edits(self) -> Iterator[str]:
        """Describe the changes to each member."""
        return (edit for child in self.children.values() for edit in child.describe_edits())

    def copy_edits(self, old: Control) -> Iterator[str]:
        """Copy the changes to each member."""
        if not isinstance(old, GroupControl):
            yield from super().copy_edits(old)
            return
        for name, child in self.children.items():
            yield from child.copy_edits(old.children[name])

    def _parse_texts(self) -> dict[str, Any]:
        values = {
            **(self.current or {}),
            **{name: child.parse_value() for name, child in self.children.items()},
        }
        return {name: value for name, value in values.items() if value is not UNSET}


class TableControl(Control):
    """A list with one row of controls per item. Rows can be added and removed without JavaScript."""

    kind: ListType

    def __post_init__(self) -> None:
        self.rows: list[Control] = []
        self.removed: set[str] = set()
        #: The ID of the row that the user just added.
        self.added = ""
        for item in self.current or ():
            self._append_row(item)

    @property
    def remaining_rows(self) -> list[Control]:
        """The rows that make up the value, which excludes removed rows and unused new ones."""
        used_rows = (row for row in self.rows if row.original is not UNSET or row.touched)
        return [row for row in used_rows if row.id not in self.removed]

    @property
    def touched(self) -> bool:
        """Whether a row was edited, added or removed."""
        return bool(self.removed) or any(row.touched for row in self.rows)

    @property
    def blank(self) -> bool:
        """Whether there are no rows."""
        return not self.remaining_rows

    def load_form_data(self, form_data: QueryParams) -> None:
        """Load the submitted rows, and append one if the user pressed "Add row"."""
        for _ in form_data.getlist(f"{self.id}-new")[: MAX_ROWS - len(self.rows)]:
            self._append_row(UNSET)
        for row in self.rows:
            row.load_form_data(form_data)
        self.removed = set(form_data.getlist(f"{self.id}-remove"))
        if form_data.get("add") == self.id and self.can_grow:
            self._append_row(UNSET)
            self.added = self.rows[-1].id

    def fill(self, value: Any) -> None:
        """Fill in the rows, and add or remove the last ones."""
        items = (value or ())[:MAX_ROWS]
        for _ in items[len(self.rows) :]:
            self._append_row(UNSET)
        for row, item in zip(self.rows, items, strict=False):
            row.fill(item)
        self.removed = {row.id for row in self.rows[len(items) :]}

    @property
    def can_grow(self) -> bool:
        """Whether another row can be added."""
        return len(self.rows) < MAX_ROWS

    def walk(self) -> Iterator[Control]:
        """Yield this control and all controls in it."""
        yield self
        for row in self.rows:
            yield from row.walk()

    def find_control(self, path: Path) -> Control:
        """Return the innermost control for a location in the value."""
        if not path:
            return self
        return self.remaining_rows[int(path[0])].find_control(path[1:])

    @property
    def is_long(self) -> bool:
        """Whether the rows need the width of the page, and are too many or too wide to be stacked."""
        columns = len(self.kind.item_type.members) if isinstance(self.kind.item_type, Record) else 1
        return len(self.rows) > MAX_UNSCROLLED_ROWS or columns > 5

    def iter_inputs(self) -> Iterator[tuple[str, str]]:
        """Yield the inputs that add and remove rows."""
        yield from ((f"{self.id}-new", "1") for _ in self.rows[len(self.current or ()) :])
        yield from ((f"{self.id}-remove", name) for name in sorted(self.removed))

    def describe_edits(self) -> Iterator[str]:
        """Describe the changes to each row."""
        for row in self.rows:
            if row.id in self.removed:
                yield f"{row.label} removed"
            else:
                yield from row.describe_edits()

    def copy_edits(self, old: Control) -> Iterator[str]:
        """Copy the changes to each row that is still there, and the new rows."""
        if not isinstance(old, TableControl):
            yield from super().copy_edits(old)
            return
        for old_index, new_index in align_items(old.current or (), self.current or ()):
            if old_index is None:
                continue
            old_row = old.rows[old_index]
            was_removed = old_row.id in old.removed
            if new_index is not None:
                yield from self._copy_row_edits(self.rows[new_index], old_row, was_removed=was_removed)
            elif not was_removed:
                for edit in old_row.describe_edits():
                    yield f"{edit} was not kept, because the row was removed."
        for old_row in old.remaining_rows:
            if old_row.original is UNSET:
                self._append_row(UNSET)
                yield from self.rows[-1].copy_edits(old_row)

    def _copy_row_edits(self, row: Control, old_row: Control, *, was_removed: bool) -> Iterator[str]:
        if not was_removed:
            yield from row.copy_edits(old_row)
        elif row.kind.are_equal(row.current, old_row.current):
            self.removed.add(row.id)
        else:
            yield f"{row.label} was not removed, because it has been corrected."

    def _append_row(self, item: Any) -> None:
        index = len(self.rows)
        label = f"{self.label}, row {index + 1}"
        self.rows.append(
            create_control(
                f"{self.id}-{index}", label, self.kind.item_type, item, required=True, formats=self.formats
            )
        )

    def _parse_texts(self) -> list[Any]:
        return [row.parse_value() for row in self.remaining_rows]


class TextListControl(TableControl):
    """A list of texts that wrap, so that one line for each would not show where an item ends."""


def quote_texts(texts: Sequence[str]) -> str:
    """Format the content of a control for a message."""
    text = ", ".join(texts)
    if not text:
        return "nothing"
    return f"“{reveal_invisible(truncate_at_word(text, 200))}”"


def describe_conflict(label: str, entered_texts: Sequence[str], current_texts: Sequence[str] | None) -> str:
    """Explain that a change was not kept, because the value is now *current_texts* or is gone."""
    # The page has a long text in a box, and a mask would say nothing.
    if any(map(_is_long_text, entered_texts)) or list(entered_texts) == [MASK]:
        return f"{label} has changed, so your edit was not applied."
    status = "can no longer be changed"
    if current_texts is not None:
        status = f"is now {quote_texts(current_texts)}"
    return f"{label} {status}. You entered {quote_texts(entered_texts)}, which was not kept."


def normalize_newlines(text: str) -> str:
    """Undo the line endings that browsers send."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


def create_control(
    name: str, label: str, kind: FieldType, value: Any, required: bool, formats: Formats
) -> Control:
    """Return the control for a value, which may be ``UNSET``."""
    current = None if value is UNSET else value
    if current is not None:
        kind = replace(kind, sample=current)
    control_class: type[Control] = Control
    if isinstance(kind, FileType):
        control_class = FileControl
    elif isinstance(kind, Record) and isinstance(current, Mapping | None):
        control_class = GroupControl
    elif isinstance(kind, ListType) and isinstance(current, list | tuple | None):
        control_class = _choose_list_control(kind.item_type, current or ())
    if control_class is Control and isinstance(kind, Record | ListType):
        kind = FieldType(kind.schema, kind.nullable)
    return control_class(name, label, kind, value, required, formats, kind.schema.get("description"))


def _choose_list_control(item_type: FieldType, values: Sequence[Any]) -> type[Control]:
    if "enum" in item_type.schema:
        is_scalar_list = all(value is not None and value in item_type.schema["enum"] for value in values)
    else:
        are_single_lines = all(
            value is not None and str(value).splitlines() == [str(value).strip()] for value in values
        )
        is_scalar_list = are_single_lines and item_type.control in ("text", "number", "code")
        if is_scalar_list and len(values) <= _MAX_OVERSIZED_ROWS and any(map(_is_long_text, values)):
            return TextListControl
    if is_scalar_list:
        return ScalarListControl
    fits_in_answer = (
        len(values) <= MAX_ROWS and len(dump_sorted_json(values).encode(errors="replace")) <= MAX_INPUT_BYTES
    )
    return TableControl if fits_in_answer or len(values) <= _MAX_OVERSIZED_ROWS else Control


def _is_long_text(value: object) -> bool:
    return isinstance(value, str) and len(value) > MAX_SHORT_CHARS


def _iter_file_fields(controls: Mapping[str, Control], prefix: str = "") -> Iterator[tuple[str, str]]:
    for name, control in controls.items():
        if isinstance(control, FileControl):
            yield control.id, f"{prefix}{name}"
        elif isinstance(control, GroupControl):
            yield from _iter_file_fields(control.children, f"{prefix}{name}.")


def _add_example(spec: FormField, control: Control) -> FormField:
    """Let the default of a field explain its pattern, if it is acceptable and no secret."""
    has_example = "pattern" not in spec.schema or "examples" in spec.schema
    if has_example or control.is_secret or control.is_password or not spec.value:
        return spec
    if any(find_input_errors(spec, spec.value)):
        return spec
    return replace(spec, schema={**spec.schema, "examples": [spec.value]})


class Form:
    """The controls for the fields of a request, optionally filled in with a submission."""

    def __init__(
        self, fields: Mapping[str, FormField], formats: Formats, form_data: QueryParams | None = None
    ) -> None:
        self.fields = fields
        self.formats = formats
        self.controls: dict[str, Control] = {}
        for index, (name, spec) in enumerate(fields.items()):
            kind = resolve_field_type(spec)
            value = spec.value if spec.has_default else UNSET
            control = create_control(
                f"field-{index}", kind.format_label(name), kind, value, required=True, formats=formats
            )
            control.is_comment = name == COMMENT
            control.description = spec.description or control.description
            if form_data is not None:
                control.load_form_data(form_data)
            self.controls[name] = control

    def walk(self) -> Iterator[Control]:
        """Yield all controls, including nested ones."""
        for control in self.controls.values():
            yield from control.walk()

    def reads_all_inputs(self, form_data: QueryParams) -> bool:
        """Return whether each submitted value has a control. Another release may have rendered the page."""
        known_names: set[str] = set()
        for control in self.walk():
            known_names.update(f"{control.id}-{action}" for action in ("new", "remove", "file"))
            if not isinstance(control, GroupControl | TableControl):
                known_names.add(control.id)
        return all(name in known_names for name in form_data if name.startswith("field-"))

    @functools.cached_property
    def file_fields(self) -> dict[str, str]:
        """The name of each field that takes a file, by the ID of its control."""
        return dict(_iter_file_fields(self.controls))

    def group_by_section(self) -> dict[str, dict[str, Control]]:
        """Return the controls by the heading of their section, starting with those that have none."""
        sections: dict[str, dict[str, Control]] = {"": {}}
        for name, control in self.controls.items():
            heading = str(self.fields[name].schema.get("section") or "")
            sections.setdefault(heading, {})[name] = control
        return sections

    def parse_values(self) -> dict[str, Any]:
        """Return the valid values, and attach an error to each invalid control. Call this only once."""
        valid_values = {}
        for name, control in self.controls.items():
            value = control.parse_value()
            if any(part.errors for part in control.walk()):
                continue
            errors = list(find_input_errors(_add_example(self.fields[name], control), value, self.formats))
            for path, message in errors:
                control.find_control(path).add_error(path[-1:], capitalize_first(message))
            if not errors:
                valid_values[name] = value
        return valid_values

    def list_errors(self) -> list[tuple[str, str]]:
        """Return each error found by :meth:`parse_values`, with a link to its control."""
        return [(f"{part.label}: {error}", f"#{part.id}") for part in self.walk() for error in part.errors]

    def to_form_fields(self) -> list[tuple[str, str]]:
        """Return the names and values that a browser would submit."""
        return [name_and_value for part in self.walk() for name_and_value in part.iter_inputs()]

    def group_texts_by_name(self) -> dict[str, list[str]]:
        """Like :meth:`to_form_fields`, with all values of each name."""
        texts_by_name: dict[str, list[str]] = {}
        for name, text in self.to_form_fields():
            texts_by_name.setdefault(name, []).append(text)
        return texts_by_name

    def describe_edits(self) -> list[str]:
        """Describe what the user has changed."""
        return [edit for control in self.controls.values() for edit in control.describe_edits()]

    def copy_edits(self, old: Form) -> list[str]:
        """Copy the changes from a form with earlier values, and describe those that conflict."""
        return [
            text for name, control in self.controls.items() for text in control.copy_edits(old.controls[name])
        ]

    def find_row_id(self, path: Path) -> str | None:
        """Return the ID of a table's row, given its field and index."""
        if len(path) != 2:
            return None
        field_name, row_index = path
        control = self.controls.get(str(field_name))
        if not isinstance(control, TableControl):
            return None
        return f"{control.id}-{row_index}"
