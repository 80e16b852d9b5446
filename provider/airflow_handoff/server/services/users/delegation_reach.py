"""Count the pending requests that a new delegate can answer, and explain the others."""

from __future__ import annotations

import functools
from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from airflow_handoff._store import answers
from airflow_handoff._text import format_count_with_noun
from airflow_handoff.hitl.delegation import DelegationGrant
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users import identity
from airflow_handoff.server.services.users.permissions import has_answer_permission


class Reach(NamedTuple):
    """The effect of a delegation on the delegator's pending requests.

    :param answerable: The attempt IDs of those that the delegate can answer.
    :param limits: One sentence for each reason why the delegate cannot answer others.
    """

    answerable: frozenset[str] = frozenset()
    limits: tuple[str, ...] = ()


def assess_reach(grant: DelegationGrant) -> Reach:
    """Examine the delegator's pending requests. Blocks on the database."""
    receiver = Respondent.from_value(grant.receiver)
    may_answer_dag = functools.cache(
        functools.partial(has_answer_permission, identity.find_account(receiver))
    )
    answerable = set()
    obstacles = Counter[str]()
    for record in answers.iter_pending_requests(grant.delegator_names):
        request = StoredRequest.from_record_ignoring_errors(record)
        state = request.state
        if state is not None and not grant.list_assigned_names(state):
            continue  # The row also lists those for whom the delegator is a delegate.
        if obstacle := _find_obstacle(request, receiver, may_answer_dag):
            obstacles[obstacle] += 1
        else:
            answerable.add(record.ti_id)
    limits = tuple(
        f"It does not apply to {format_count_with_noun(count, 'pending request')} {obstacle}."
        for obstacle, count in sorted(obstacles.items())
    )
    return Reach(frozenset(answerable), limits)


def _find_obstacle(
    request: StoredRequest, receiver: Respondent, may_answer_dag: Callable[[str], bool]
) -> str:
    state = request.state
    if state is None:
        return "of a program or of another provider's operator"
    if not state.allows_delegation:
        return "for which delegation is not allowed"
    if not may_answer_dag(request.record.dag_id):
        return f"in a Dag for which {receiver.name} has no permission"
    if state.policy is not None and state.policy.excludes(receiver):
        return f"from which {receiver.name} is excluded"
    return ""
