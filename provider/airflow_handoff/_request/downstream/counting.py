"""Read the outcomes of the approvals that a summary counts.

An outcome XCom alone proves nothing: it outlives a mark, and before Airflow 3.4 also a clear.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._request.downstream.expansion import build_task_mapping
from airflow_handoff._schema import keys
from airflow_handoff.compat import comms
from airflow_handoff.hitl.question import APPROVED_OUTCOMES

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator, RuntimeTaskInstanceProtocol


class OutcomeCounts(NamedTuple):
    """How the instances of one approval have ended. The rest of *total* is undecided."""

    approved: int
    rejected: int
    total: int


def count_outcomes(ti: RuntimeTaskInstanceProtocol, summary: Operator, approval: Operator) -> OutcomeCounts:
    """Count the instances of *approval* for *summary*. An approval without instances is undecided once."""
    reader = _OutcomeReader(ti, approval.task_id)
    if comms.is_after_loop(summary, approval):
        outcomes, total = reader.read_all_iterations()
    elif build_task_mapping(summary).has_same_groups(build_task_mapping(approval)):
        outcomes, total = reader.read_instances(comms.get_map_index(ti))
    else:
        outcomes, total = reader.read_instances(map_index=None)
    return OutcomeCounts(
        approved=sum(outcomes[outcome] for outcome in APPROVED_OUTCOMES),
        rejected=outcomes["rejected"],
        total=max(total, outcomes.total(), 1),
    )


def _is_standing(outcome: str, state: str | None) -> bool:
    """Return whether an outcome counts for an instance in this state. ``fail_on_reject`` fails the task."""
    return state == "success" or (state == "failed" and outcome == "rejected")


def _count_instances(states: Iterable[str | None]) -> int:
    """An instance is removed if its item is no longer in the list."""
    return sum(state != "removed" for state in states)


class _OutcomeReader:
    """Reads the outcomes of one task that still count, and the number of its instances."""

    def __init__(self, ti: RuntimeTaskInstanceProtocol, task_id: str) -> None:
        self._ti = ti
        self._task_id = task_id
        self._states_by_attempt = plugin_calls.fetch_states_by_attempt(ti, task_id)

    def read_instances(self, map_index: int | None) -> tuple[Counter[str], int]:
        """Read one or all instances. This checks their states even without the plugin."""
        states = comms.fetch_states_by_index(self._ti, self._task_id, map_index)
        void_outcomes = Counter[str]()
        for index, state in states.items():
            if state != "success":
                instance_outcomes = self._pull_outcomes(index)
                void_outcomes.update(
                    outcome for outcome in instance_outcomes if not _is_standing(outcome, state)
                )
        # Read these last, so that an XCom that Airflow deletes in between cannot count.
        outcomes = Counter(self._pull_outcomes(map_index))
        return outcomes - void_outcomes, _count_instances(states.values())

    def read_all_iterations(self) -> tuple[Counter[str], int]:
        """Read a task of a finished loop. Airflow itself reports only the states of its last iteration."""
        outcomes = Counter(self._pull_outcomes(map_index=None))
        if self._states_by_attempt is None:
            return outcomes, comms.count_instances(self._ti, [self._task_id])
        return outcomes, _count_instances(self._states_by_attempt.values())

    def _pull_outcomes(self, map_index: int | None) -> list[str]:
        """Return the stored outcomes, except those that the plugin shows to be void."""
        records = comms.pull_from_all_indexes(self._ti, keys.XCom.OUTCOME, self._task_id, map_index)
        return [str(record.get("outcome")) for record in records if not self._is_void(record)]

    def _is_void(self, record: Mapping[str, Any]) -> bool:
        if self._states_by_attempt is None or "ti_id" not in record:  # Earlier releases did not record it.
            return False
        return not _is_standing(str(record.get("outcome")), self._states_by_attempt.get(record["ti_id"]))
