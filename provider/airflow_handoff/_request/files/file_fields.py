"""Check the file fields and the uploaded files of a request, before anyone is asked."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff._store import objects
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields import resolve_field_type
from airflow_handoff.hitl.fields.files import FileType, iter_leaf_types
from airflow_handoff.hitl.fields.schema import list_json_types
from airflow_handoff.hitl.files import OBJECT_LIMITS
from airflow_handoff.hitl.question_parts import FormField
from airflow_handoff.hitl.request_uploads import list_request_uploads
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.uploads import Upload, describe_excess, find_uploads

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

_SUBSCHEMA_KEYWORDS = ("items", "prefixItems", "additionalProperties", "anyOf", "oneOf", "allOf")


def check_request(ti: RuntimeTaskInstanceProtocol, state: RequestState, earlier: RequestState | None) -> None:
    """Raise :class:`InvalidQuestion` if users could not upload or see the files of a request.

    :param earlier: The state with which the task has resumed. Its fields stay as they are.
    """
    earlier_schemas = {name: field.schema for name, field in earlier.question.form.items()} if earlier else {}
    problems: list[str] = []
    for name, field in state.question.form.items():
        if field.schema != earlier_schemas.get(name):
            problems += _find_field_problems(field)
    uploads = list_request_uploads(state)
    problems += [
        f"The file {upload.name!r} was uploaded to another run, so this request cannot show it. Leave the "
        'value out, and pass its read_bytes() in "attachments".'
        for upload in _select_foreign_uploads(ti, uploads)
    ]
    if excess := describe_excess(uploads):
        problems.append(f"The request cannot be shown, because {excess}.")
    if problems:
        raise InvalidQuestion(" ".join(problems))


def find_answer_errors(ti: RuntimeTaskInstanceProtocol, values: Mapping[str, Any]) -> list[str]:
    """Refuse the files of other runs, also if no plugin has checked the answer."""
    foreign_uploads = _select_foreign_uploads(ti, find_uploads(dict(values)))
    return [f"the file {upload.name!r} was not uploaded to this request." for upload in foreign_uploads]


def _select_foreign_uploads(ti: RuntimeTaskInstanceProtocol, uploads: list[Upload]) -> list[Upload]:
    return [upload for upload in uploads if upload.run != (ti.dag_id, ti.run_id)]


def _find_field_problems(field: FormField) -> Iterator[str]:
    for name, kind in iter_leaf_types({field.name: resolve_field_type(field)}):
        if isinstance(kind, FileType):
            yield from _find_file_problems(name, kind.schema)
            continue
        formats = list(_iter_formats(kind.schema, field.schema.get("$defs", {})))
        if ("object", "file") in formats:
            yield (
                f"The field {name!r} has a file inside a list, a dictionary or a union. Give each file a "
                'field of its own. In a result, you can instead leave the field out of "edit".'
            )
        elif ("string", "binary") in formats:
            yield (
                f"The field {name!r} has the type bytes. Use UploadedFile for a file, or str for a text. "
                'In a result, you can instead leave the field out of "edit".'
            )


def _find_file_problems(name: str, schema: Mapping[str, Any]) -> Iterator[str]:
    extensions = schema.get("extensions", [])
    max_bytes = schema.get("maxBytes", OBJECT_LIMITS.file_bytes)
    if not isinstance(extensions, list | tuple) or not all(str(text).startswith(".") for text in extensions):
        yield f'"extensions" of the field {name!r} must be a list such as [".pdf"], got {extensions!r}.'
    if type(max_bytes) is not int or not 0 < max_bytes <= OBJECT_LIMITS.file_bytes:
        yield (
            f'"maxBytes" of the field {name!r} must be an integer from 1 to {OBJECT_LIMITS.file_bytes}, got '
            f"{max_bytes!r}."
        )
    try:
        objects.Location.from_settings()
    except objects.StoreUnavailable as error:
        yield f"The field {name!r} takes a file, which needs a store on workers and API servers. {error}"


def _iter_formats(schema: Any, definitions: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the JSON type and the format of a schema, and of all schemas in it."""
    if isinstance(schema, list | tuple):
        for part in schema:
            yield from _iter_formats(part, definitions)
    if not isinstance(schema, Mapping):
        return
    if "format" in schema:
        yield from ((json_type, schema["format"]) for json_type in list_json_types(schema))
    parts = [schema.get(keyword) for keyword in _SUBSCHEMA_KEYWORDS]
    yield from _iter_formats([*parts, *schema.get("properties", {}).values()], definitions)
    remaining = dict(definitions)  # A model can be recursive.
    target = remaining.pop(str(schema.get("$ref")).removeprefix("#/$defs/"), None)
    yield from _iter_formats(target, remaining)
