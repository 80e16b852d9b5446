"""Put the status of a request, and a link to its page, above its body in the Airflow UI."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from airflow_handoff._store.records import TaskKey
from airflow_handoff.hitl.delivery.links import build_request_query
from airflow_handoff.hitl.fields.schema import list_file_fields
from airflow_handoff.hitl.presentation.description import Description
from airflow_handoff.hitl.presentation.result import ENGLISH, upgrade_row_body
from airflow_handoff.hitl.presentation.rounds import describe_plain_rejection
from airflow_handoff.hitl.presentation.table_sums import describe_sums
from airflow_handoff.hitl.presentation.text import escape_markdown
from airflow_handoff.server.services.answers.shown_question import parse_task_key
from airflow_handoff.server.services.descriptions import read_descriptions
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.display_names import DisplayNames


def add_statuses(
    details: Sequence[dict[str, Any]], requests: Mapping[TaskKey, StoredRequest], root: str
) -> None:
    """Change the bodies of those HITL details that are among *requests*. Blocks on the database."""
    descriptions = dict(zip(requests, read_descriptions(list(requests.values())), strict=True))
    names = DisplayNames()
    names.load_names(name for description in descriptions.values() for name in description.list_user_names())
    for detail in details:
        task_key = parse_task_key(detail)
        if task_key is None or task_key not in requests:
            continue
        record = requests[task_key].record
        query = build_request_query(
            record.dag_id, record.run_id, record.task_id, record.map_index, record.iteration
        )
        body = upgrade_row_body(detail.get("body") or "")
        if detail["task_instance"].get("try_number") == record.try_number:
            description = descriptions[task_key]
            link = f"[{_choose_link_text(description)}](<{root}/handoff/answer?{query}>)"
            files = [f"Uploaded: {_escape_line(file.label)}" for file in requests[task_key].list_uploads()]
            paragraphs = [*_render_status(description, names), *files, link]
            body = description.circumstances.final_body or body
        else:
            paragraphs = [f"[Open the record of this request](<{root}/handoff/record?{query}>)"]
        detail["body"] = "\n\n".join([*paragraphs, body]).rstrip()


def _render_status(description: Description, names: DisplayNames) -> list[str]:
    """Return Markdown paragraphs. They come first, because an unclosed block in the body would hide them."""
    if items := description.list_checklist_items(names.format_name):
        paragraphs = ["\n".join(f"- {_escape_line(str(item))}" for item in items)]
    else:
        paragraphs = [f"**{_escape_line(description.describe_status(names.format_name).text)}**"]
    if sentence := description.describe_earlier_decision(names.format_name):
        paragraphs.insert(0, f"**{_escape_line(sentence)}**")
    if description.ending is None and (sentence := describe_plain_rejection(description.state)):
        paragraphs.append(_escape_line(sentence))
    if sentence := description.describe_corrections(names.format_name):
        paragraphs.append(f"**{_escape_line(sentence)}**")
    if sentence := description.describe_uncounted_answers(names.format_name):
        paragraphs.append(f"**{_escape_line(sentence)}**")
    return [*paragraphs, *(f"**{_escape_line(line)}**" for line in describe_sums(description.sums, ENGLISH))]


def _escape_line(text: str) -> str:
    return escape_markdown(" ".join(text.split()))


def _choose_link_text(description: Description) -> str:
    state = description.state
    if state and not description.ending and list_file_fields(state.question.form):
        return "Open the request page to see or upload a file"
    result = state.result if state else None
    if result is None or result.table is None or description.ending:
        return "Open the request page"
    return "Review and correct the rows" if result.is_correctable else "Review the rows"
