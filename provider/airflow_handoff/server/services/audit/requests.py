"""Assign audit log entries to requests. A request is the attempts of a task instance between two clears.

For example, a worker dies after the first of two votes, the retry gets the second, and a user then clears the
task. Tries 1 and 2 are one request, and try 3 is another. The entries of a retry list the attempts of their
request, which therefore stays one after its run is deleted.
"""

from __future__ import annotations

import functools
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from airflow_handoff._schema.entries import (
    AboutRequest,
    Answer,
    Marked,
    Outcome,
    Requested,
    Requester,
    Snapshot,
    Voter,
    Withdrawn,
)
from airflow_handoff._store import attempts, audit_log, history, records
from airflow_handoff._store.audit_log import AnyLogEntry, D, LogEntry
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.presentation.status import CHOICE_OUTCOMES, CountedAnswer, Ending
from airflow_handoff.hitl.question import APPROVED_OUTCOMES
from airflow_handoff.hitl.uploads import Upload, find_uploads
from airflow_handoff.server.services.audit.answers import RecordedAnswer, list_answers
from airflow_handoff.server.services.audit.effects import is_final_answer


@dataclass(frozen=True)
class RecordedRequest:
    """What the audit log has about a request.

    :param entries: The entries of all its attempts, oldest first. Other providers' requests may have none.
    :param pending_round: Its open round or call of ``ask()``, if that is known.
    """

    entries: Sequence[AnyLogEntry] = ()
    pending_round: int | None = None

    @property
    def ti_id(self) -> str:
        """The ID of the latest attempt that has entries."""
        return get_attempt_id(self.entries[-1]) if self.entries else ""

    @property
    def task_key(self) -> TaskKey:
        """The task instance."""
        entry = self.entries[-1]
        recorded_iteration = next(
            (details.iteration for details in self._request_details if details.iteration), None
        )
        return entry.task_key._replace(iteration=entry.iteration or recorded_iteration)

    @property
    def outcome(self) -> Outcome | None:
        """The outcome that the task reported, unless a retry or another ``ask()`` has asked since."""
        for details in self._request_details:
            if isinstance(details, Outcome):
                return details
            if isinstance(details, Requested):
                return None
        return None

    @property
    def intervention(self) -> Ending | None:
        """The withdrawal or the Mark Success, which overrides any answer."""
        if withdrawals := self.filter_entries(Withdrawn):
            return Ending("withdrawn", by=withdrawals[0].owner or "", note=withdrawals[0].details.note or "")
        if marks := self.filter_entries(Marked):
            return Ending("marked", by=marks[-1].owner or "")
        return None

    @functools.cached_property
    def answers(self) -> list[RecordedAnswer]:
        """All its answers, oldest first."""
        return list_answers(self.entries, self.pending_round)

    @property
    def final_answer(self) -> RecordedAnswer | None:
        """The answer that has ended another provider's request. Its task records no outcome."""
        if self.filter_entries(Requested) or not self.answers:
            return None
        return self.answers[-1] if is_final_answer(self.answers[-1].details) else None

    @property
    def earlier_timeouts(self) -> list[LogEntry[Outcome]]:
        """The timeouts after which its task has asked again."""
        last_id = max((entry.id for entry in self.filter_entries(Requested)), default=0)
        return [
            entry for entry in self.filter_entries(Outcome) if entry.details.timedout and entry.id < last_id
        ]

    def find_ending(self, row_options: Sequence[str] = ()) -> Ending | None:
        """Return how it has ended, if an entry says so.

        :param row_options: The options in the HITL row, for an outcome that was recorded without its options.
        """
        if intervention := self.intervention:
            return intervention
        if outcome := self.outcome:
            return self.convert_outcome(outcome, row_options)
        return None

    @property
    def is_released(self) -> bool:
        """Whether its result was approved."""
        return self.outcome is not None and self.outcome.outcome in APPROVED_OUTCOMES

    @property
    def snapshots(self) -> list[Snapshot]:
        """The recorded copies of its question, latest first."""
        return [details.question for details in self._request_details if details.question]

    @property
    def question(self) -> Snapshot | None:
        """The latest of them."""
        return next(iter(self.snapshots), None)

    @property
    def sent_uploads(self) -> list[Upload]:
        """The files in all its answers, including those that were refused or replaced."""
        return find_uploads([entry.details.params_input for entry in self.filter_entries(Answer)])

    @property
    def requester(self) -> Requester | None:
        """Who triggered the run, if that was recorded."""
        return next((details.requester for details in self._request_details if details.requester), None)

    @property
    def _request_details(self) -> list[AboutRequest]:
        return [entry.details for entry in reversed(self.filter_entries(AboutRequest))]

    @property
    def is_form(self) -> bool:
        """Whether it has asked for values. The audit log does not have its options."""
        return bool(self.question and self.question.values)

    def filter_entries(self, kind: type[D]) -> list[LogEntry[D]]:
        """Return the entries of one kind."""
        return audit_log.filter_by_kind(self.entries, kind)

    def convert_outcome(self, outcome: Outcome, row_options: Sequence[str] = ()) -> Ending:
        """Return one of its outcomes as an ending. Only the answers say for whom each user has voted."""
        delegators = {}
        for entry in self.filter_entries(Answer):
            answer = entry.details
            if answer.respondent:
                delegators[answer.respondent.name] = answer.on_behalf_of.name if answer.on_behalf_of else None
        replies = convert_voters(outcome.voters or (), delegators)
        return build_recorded_ending(outcome, replies, row_options)


class TaskRequests(NamedTuple):
    """The requests of a task instance.

    :param cleared: Those before its last clear, oldest first.
    """

    current: RecordedRequest
    cleared: Sequence[RecordedRequest] = ()


def build_recorded_ending(
    outcome: Outcome, replies: tuple[CountedAnswer, ...], row_options: Sequence[str]
) -> Ending:
    """Return the ending that a task has reported, whether it is read from the audit log or from XCom.

    :param row_options: The options in the HITL row, for an outcome that was recorded without its options.
    """
    has_options = outcome.timedout or outcome.outcome in CHOICE_OUTCOMES
    options = tuple(outcome.chosen_options or row_options) if has_options else ()
    withdrawn_by = next((voter.name for voter in outcome.voters or () if not voter.options), "")
    return Ending(str(outcome.outcome), replies, options, timedout=bool(outcome.timedout), by=withdrawn_by)


def convert_voters(
    voters: Iterable[Voter], delegators: Mapping[str, str | None]
) -> tuple[CountedAnswer, ...]:
    """Return the answers among the voters of an outcome.

    :param delegators: The user for whom each voter has answered, as far as that is known.
    """
    return tuple(
        CountedAnswer(
            voter.name, tuple(voter.options), voter.at, voter.stands_in_for or delegators.get(voter.name)
        )
        for voter in voters
        if voter.options
    )


def get_attempt_id(entry: AnyLogEntry) -> str:
    """Return the attempt that an entry is about. Some entries of version 1 do not say."""
    return entry.details.ti_id or ""


def map_attempts_to_requests(
    log_entries: Sequence[AnyLogEntry], known_requests: Iterable[Sequence[str]]
) -> dict[str, RecordedRequest]:
    """Group entries, oldest first, and return the request of each attempt.

    :param known_requests: The attempt IDs of some requests, from Airflow's tables. They are needed for a
        retry without entries of its own, for other providers, and for releases before 0.3.
    """
    recorded_requests = [
        entry.details.attempts for entry in audit_log.filter_by_kind(log_entries, AboutRequest)
    ]
    first_ids = {ti_id: ids[0] for ids in (*known_requests, *recorded_requests) for ti_id in ids}
    entries_by_first_id = defaultdict[str, list[AnyLogEntry]](list)
    for entry in log_entries:
        ti_id = get_attempt_id(entry)
        first_ids.setdefault(ti_id, ti_id)
        entries_by_first_id[first_ids[ti_id]].append(entry)
    return {ti_id: RecordedRequest(entries_by_first_id[first_id]) for ti_id, first_id in first_ids.items()}


def read_known_requests(tasks: Collection[audit_log.TaskColumns]) -> list[list[str]]:
    """Return the attempt IDs of each request of those tasks that have restarted. Blocks on the database."""
    ids_by_request = attempts.read_attempt_ids_by_request(records.read_restarted_tasks(tasks))
    return [ids for requests in ids_by_request.values() for ids in requests]


def read_task_requests(task_records: Sequence[RequestRecord]) -> dict[str, TaskRequests]:
    """Return the requests of task instances, by the ID of the current attempt. Blocks on the database."""
    ids_by_request = attempts.read_attempt_ids_by_request(task_records)
    log_entries = audit_log.read_task_entries(
        (record.task_key[:4] for record in task_records), history.EVENTS
    )
    known_requests = [ids for requests in ids_by_request.values() for ids in requests]
    by_attempt = map_attempts_to_requests(log_entries, known_requests)
    return {
        ti_id: TaskRequests(by_attempt[ti_id], [by_attempt[ids[-1]] for ids in requests[:-1]])
        for ti_id, requests in ids_by_request.items()
    }
