"""What an operator knows about its request within one task process."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from airflow_handoff._request.definition import RequestArguments
    from airflow_handoff.hitl.state import RequestState


@dataclass(frozen=True, kw_only=True)
class Execution:
    """The state that cannot be passed as arguments, because subclasses override the standard signatures.

    :param empty_arguments: The restrictions that have rendered as ``None`` or are undefined.
    :param constructed_users: For an instance of a mapped task, its lists of users before they were rendered.
    :param enforced_arguments: The rendered values from ``set_argument``.
    :param min_approvals: A cluster policy's quorum, if a mapped subclass keeps one that may be higher.
    :param resumed_state: The state from the resume kwargs, or that of a recovered answer.
    :param replayed_arguments: The arguments of the runner that has recovered that answer, or seen a timer.
    :param skips_tasks: Whether a decision skips tasks. It does not if a subclass bypasses
        ``execute_complete`` of the approval or branch class, as with the standard operators.
    :param is_resumed: Whether the task has waited before, possibly as the standard provider's operator.
    :param records: The XComs about the decision, if any, which are pushed with the keys of the result.
    """

    empty_arguments: frozenset[str] = frozenset()
    constructed_users: Mapping[str, object] | None = None
    enforced_arguments: Mapping[str, object] | None = None
    min_approvals: int | None = None
    resumed_state: RequestState | None = None
    replayed_arguments: RequestArguments | None = None
    skips_tasks: bool = False
    is_resumed: bool = False
    records: Mapping[str, object] = field(default_factory=dict)
