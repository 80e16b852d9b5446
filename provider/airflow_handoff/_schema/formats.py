"""The version of each stored format. Data without a version number is version 1."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from airflow_handoff.exceptions import HandoffError


class FormatTooNew(HandoffError):
    """Raised when stored data was written by a later release of Handoff."""


class Format(NamedTuple):
    """A stored format and the latest version of it that this release reads."""

    name: str
    version: int

    def check_version(self, stored_value: object) -> None:
        """Raise :class:`FormatTooNew` if *stored_value* is a mapping with a later ``version``."""
        if not isinstance(stored_value, Mapping):
            return
        stored_version = stored_value.get("version")
        if isinstance(stored_version, int) and stored_version > self.version:
            raise FormatTooNew(
                f"The {self.name} has format version {stored_version}, but this release of Handoff supports "
                f"up to version {self.version}. Upgrade airflow-provider-handoff on all Airflow components."
            )


#: Version 2 adds business hours, superseding and Slack members, 3 ``result`` and ``result_round``,
#: 4 attachments and tables, 5 several key columns, and 6 the attachment with a result's largest fields.
REQUEST_STATE = Format("request state", 6)
#: A field of a request's table.
TABLE_SUMS = Format("sums of a table", 1)
#: Another field of the table, with a copy in the HITL row.
MASKED_CELLS = Format("record of masked cells", 1)
#: A field of the state. Version 1 has only a summary, and version 2 adds each failed delivery.
UNDELIVERED = Format("record of failed deliveries", 2)
#: Another field of the state, which only a form with a known secret has.
MASKED_FORM = Format("record of masked form values", 1)
#: Another field of the state, which only a task with ``revise`` has.
REVISIONS = Format("record of revisions", 1)
#: What the function or ``revise`` has returned, in an audit log entry of its own.
DRAFT = Format("stored draft", 1)
#: A field of a request's result, and the XCom from which it is derived.
FIELD_COMPARISON = Format("comparison with the fields of before", 1)
#: Version 2 adds the attempt ID to every entry, and the requester and the question to answers.
#: The history searches the JSON text, so the spacing of ``json.dumps`` and the key order are part of it:
#: ``question`` starts with ``subject``, and the text from there to ``responded_at`` is searched.
AUDIT_ENTRY = Format("audit log entry", 2)
#: The field ``recovery`` of an answer's or an outcome's entry. Entries of 0.7.0 and earlier have none.
#: A question inside ``once()`` also has ``once_names``.
RECOVERY = Format("recovery record of an audit log entry", 1)
#: The field ``encrypted`` of an answer's entry, which only an answer with masked values has.
ENCRYPTED_ANSWER = Format("encrypted values of an answer", 1)
#: Version 1 has six claims and version 2 has seven. Later versions must be objects with a ``version``.
LINK_TOKEN = Format("signed link", 2)
DELEGATIONS = Format("list of delegations", 1)
#: An item of that list. Version 2, which is no longer written, has ``end`` instead of ``until``.
DELEGATION = Format("delegation", 2)
RESERVATIONS = Format("list of reservations", 1)
REVOKED_LINKS = Format("list of revoked links", 1)
EARLY_CALLBACKS = Format("queue of early callbacks", 1)
#: The resume kwargs of ``@task.asking``. Version 2 adds the digests of questions and of recovered answers.
#: Version 3 adds the twins of a question and recovered timeouts.
CONVERSATION = Format("state of a @task.asking function", 3)
#: Another of these kwargs, in which 0.11 and 0.12 stored the questions of each finished ``once()``.
PASSED_QUESTIONS = Format("questions of a finished once()", 1)
ONCE_RESULT = Format("result of once()", 1)
OUTCOME = Format("outcome XCom", 1)
#: Version 2 replaces ``withholds`` with ``absent``.
#: ``hitl/guards/evidence.py`` derives it for records that lack it.
ROUTING = Format("routing XCom", 2)
ITEMS = Format("items XCom", 1)
#: Version 2 has the number of its ``parts``, of which the others are further XComs. It is written only for a
#: file that has more than one. Since 0.9, rows have ``cells`` for the search, which other readers ignore.
FILE = Format("file XCom", 2)
#: Says that an attachment is in ``[handoff] files_path``. It is an XCom of its own, and a field of the file's
#: audit log entry.
OBJECT = Format("record of an attachment in object storage", 1)
#: In serialized Dags and in the state of a request. ``hitl/guards/stored_rules.py`` reads tasks without one.
TASK_RULES = Format("record of a task's rules", 1)
#: A field of that record.
EXPANDED_KEYS = Format("keys of expanded dictionaries", 1)
