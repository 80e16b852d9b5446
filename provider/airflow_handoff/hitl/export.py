"""The columns of the export for auditors. The REST API, the CLI, the workbook and the manual use this list.

To export a field of an audit log entry as it is, annotate it with ``Exported`` in ``_schema/entries.py``.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import Any, Literal, NamedTuple, get_args

from pydantic import AwareDatetime, BaseModel, Field

from airflow_handoff._schema import entries
from airflow_handoff.hitl.files import File

DecisionKind = Literal[
    "answer",
    "timeout",
    "rule",
    "withdrawal",
    "mark_success",
    "superseded",
    "refused",
    "unconfirmed",
    "unreadable",
]


class AuditChange(entries.ChangedValue):
    """A value that an answer changed. An added, removed or excluded row has one for each column."""


class AuditSum(BaseModel):
    """A sum of released rows, as the request's page calculates it."""

    column: str
    currency: str | None = Field(default=None, description="The unit of the sum, if it is known.")
    group: dict[str, str] = Field(default_factory=dict, description="Other values that the rows share.")
    sum: str | None = Field(default=None, description="An exact decimal, or null if it is withheld.")
    note: str | None = Field(default=None, description="What the sum omits, or why it is withheld.")


class AuditTable(BaseModel):
    """A list of rows that a request released."""

    field: str
    columns: dict[str, Any] = Field(description="Each column's JSON Schema format, or null.")
    rows: list[dict[str, Any]]
    sums: list[AuditSum] = Field(default_factory=list)


class Column(NamedTuple):
    """A column of a sheet.

    :param name: The field in JSON and CSV.
    :param description: Markdown, for the manual and the OpenAPI schema.
    :param annotation: The type of the field.
    """

    name: str
    heading: str
    width: int
    description: str
    annotation: Any = str | None

    @property
    def is_time(self) -> bool:
        """Whether its values are timestamps."""
        types = (self.annotation, *get_args(self.annotation))
        return datetime in types or AwareDatetime in types


def _index_by_name(*columns: Column) -> dict[str, Column]:
    return {column.name: column for column in columns}


def _find_recorded_columns() -> Iterator[Column]:
    for entry_class in (entries.Answer, entries.Outcome, entries.Withdrawn, entries.Marked):
        for name, field in entry_class.model_fields.items():
            for marker in field.metadata:
                if isinstance(marker, entries.Exported):
                    yield Column(name, marker.heading, marker.width, marker.description, field.annotation)


#: The columns that are copied from entries.
RECORDED_COLUMNS = _index_by_name(*_find_recorded_columns())
#: The sheet Decisions.
COLUMNS = _index_by_name(
    Column("when", "Time (UTC)", 20, "When the decision was saved.", datetime),
    Column("dag_id", "Dag", 20, "The Dag ID.", str),
    Column("run_id", "Run", 24, "The run ID."),
    Column("task_id", "Task", 16, "The task ID."),
    Column("subject", "Subject", 36, "The subject as it was asked."),
    Column("requester", "Requester", 16, "Who triggered the run, by username if that is known."),
    Column(
        "decision",
        "Decision",
        13,
        "`answer` (also a vote or callback), `timeout`, `rule`, `withdrawal`, `mark_success`, `superseded`, "
        "`refused` after too many invalid answers, `unconfirmed` for an answer that was sent to Airflow and "
        "may have failed, or `unreadable` for an entry that cannot be read.",
        DecisionKind,
    ),
    Column("who", "Approver", 16, "The user who acted."),
    Column("for_whom", "On behalf of", 16, "For a delegate, the assignee."),
    Column(
        "channel",
        "Channel",
        14,
        "For example a signed link or Slack. `handoff approve` uses the REST API, and `handoff answer` uses "
        "Airflow's API.",
    ),
    Column("chosen_options", "Option", 12, "The chosen options.", list[str]),
    Column(
        "comment", "Comment", 36, "The comment, the reason for a withdrawal, or why an entry is unreadable."
    ),
    Column(
        "counted",
        "Counted",
        11,
        "Whether the answer was part of the decision. It was not if a correction, a new vote, a revision or "
        "a clear cancelled it, or the task found it invalid. Empty if that is unknown.",
        bool | None,
    ),
    Column(
        "outcome",
        "Outcome",
        16,
        "How the request ended, such as `approved`, `rejected`, `timed_out`, `withdrawn` or "
        "`marked_success`. It is `pending` for an open request, and `cancelled` if the task was cleared, "
        "failed or deleted first.",
    ),
    Column(
        "values",
        "Values",
        40,
        "The result and form values after this answer, with secrets masked and without the rows of a table "
        "or long list. The approvals that released a result have the released values. A rejection has the "
        "result that was shown, if that was recorded. A callback has its status and the SHA-256 of its body, "
        "never the payload. Text if it is truncated.",
        dict[str, Any] | str | None,
    ),
    Column("body", "Body", 40, "The body as it was asked, in plain text, up to 4,000 characters."),
    Column(
        "truncated",
        "Truncated",
        12,
        "Whether part of the subject, body, values, changes or released rows is missing, because it was too "
        "large for the audit log, was cleaned from it, or was not recorded.",
        bool,
    ),
    RECORDED_COLUMNS["dag_version"],
    RECORDED_COLUMNS["bundle_version"],
    Column("map_index", "Map index", 13, "The index of a mapped task.", int),
    Column("iteration", "Iteration", 11, "The iteration of a task in a loop.", int | None),
    Column("try_number", "Attempt", 11, "The try number.", int | None),
    Column("id", "Entry ID", 11, "The audit log entry, if it has one. The other sheets refer to it.", int),
    Column("digest", "Digest", 20, "Identifies the question, values and files that the user saw."),
    Column(
        "changes",
        "Changes",
        11,
        "The changed values. A rejection has only its edits for `revise`. The workbook has their number.",
        list[AuditChange],
    ),
    Column(
        "tables",
        "Released rows",
        16,
        "The rows that this decision released, with `rows=true`. The workbook has their number.",
        list[AuditTable],
    ),
    Column(
        "files",
        "Files",
        60,
        "The name, size and SHA-256 of each attachment, and of the proposed and released rows.",
        list[File],
    ),
    RECORDED_COLUMNS["arrived_at"],
    *RECORDED_COLUMNS.values(),
    Column("who_name", "Approver's name", 20, "The full name at the time of the export. Users can edit it."),
    Column("for_whom_name", "Assignee's name", 20, "The same for `for_whom`."),
    Column("requester_name", "Requester's name", 20, "The same for `requester`."),
    Column("summary", "In words", 18, "The options as the timeline has them, such as `requested changes`."),
)
#: The columns that the other sheets repeat to identify a decision.
_DECISION_COLUMNS = [COLUMNS[name] for name in ("id", "when", "dag_id", "run_id", "task_id")]
#: The sheet Changes.
CHANGE_COLUMNS = _index_by_name(
    *_DECISION_COLUMNS,
    COLUMNS["who"],
    COLUMNS["for_whom"],
    Column(
        "action",
        "Change",
        11,
        "`changed`; `excluded` or `restored` in a table; `added` or `removed` in a list without `row_key`; "
        "`calculated` for a released cell of a table that the task has derived from a correction.",
    ),
    Column("field", "Field", 16, "The form field, or the list that has the row."),
    Column("row", "Row", 14, "The `row_key` of the row, or else its number on the approver's page."),
    Column(
        "row_label",
        "Row label",
        22,
        "Without `row_key`, what the timeline calls the row, such as `row 140 (INV-4240)`. This number is "
        "that in the corrected list.",
    ),
    Column("column", "Column", 16, "A change to a whole row has one line for each column that is not null."),
    Column("before", "Before", 24, "The value that was shown."),
    Column("after", "After", 24, "The new value. After excluding a difference from `before`, the old value."),
    Column("reason", "Reason", 36, "Why the row was excluded."),
    COLUMNS["comment"],
    COLUMNS["counted"],
    COLUMNS["outcome"],
)
#: The columns that precede those of a released row.
ROW_COLUMNS = _index_by_name(
    *_DECISION_COLUMNS,
    Column("field", "Field", 12, "The list that has the row."),
    Column("row", "Row", 8, "The position in that list."),
)
#: The sheet Releases.
RELEASE_COLUMNS = _index_by_name(
    *_DECISION_COLUMNS,
    COLUMNS["map_index"],
    Column("field", "Field", 12, "The list that was released."),
    Column("sheet", "Sheet", 18, "The sheet that has its rows."),
    Column("rows", "Rows", 9, "The number of its rows. Only its first line has it."),
    Column("column", "Column", 16, "The column that is summed."),
    Column("sum", "Sum", 18, "The exact sum."),
    Column("currency", "Currency", 11, "The unit of the sum, if it is known."),
    Column("group", "Group", 28, "Other values that the summed rows share."),
    Column("note", "Note", 48, "What the sum omits, or why it is withheld."),
)
