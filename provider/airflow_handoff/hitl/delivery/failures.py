"""Failed deliveries: when each is retried, and how the request summarizes them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta

from airflow_handoff._schema import formats
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.state import FailedDelivery, RequestState, Undelivered

RETRY_DELAYS = tuple(timedelta(minutes=minutes) for minutes in (1, 5, 30, 120, 480))
#: The recipient that stands for all who get every event of a notifier, such as its shared addresses.
SUBSCRIBERS = ""
#: The name of a recipient that the request page does not mention.
UNNAMED = ""
_MAX_NAMES = 3


def schedule_retry(tries: int, now: datetime, deadline: datetime | None) -> datetime | None:
    """Return when to retry a delivery that has failed *tries* times, or ``None`` to give up."""
    if tries > len(RETRY_DELAYS):
        return None
    retry_at = now + RETRY_DELAYS[tries - 1]
    if deadline is None or retry_at < deadline:
        return retry_at
    retry_at = now + max((deadline - now) / 2, RETRY_DELAYS[0])
    return retry_at if retry_at < deadline else None


def is_about_current_question(failure: FailedDelivery, state: RequestState) -> bool:
    """Return whether a message still applies. A correction repeats the question, but not an escalation."""
    is_same_question = failure.digest == state.digest
    is_same_round = failure.stage[0] == state.round
    if failure.event == "asked":
        return is_same_question
    if failure.event == "escalated":
        return is_same_round
    return is_same_question and is_same_round


def record_failures(
    state: RequestState,
    failures: Sequence[FailedDelivery],
    notifier_keys: Iterable[str],
    *,
    lacks_addresses: bool = False,
) -> RequestState:
    """Replace the failed deliveries of a request. It keeps a warning until its question has reached anyone.

    :param lacks_addresses: Whether a notifier had no address to send the question to.
    """
    previous = state.undelivered or Undelivered(reasons=())
    is_unheard = state.digest not in state.informed.values()
    reasons = _describe_failures(failures)
    if is_unheard and not reasons:
        reasons = ("no assignee has an address",) if lacks_addresses else previous.reasons
    if not reasons:
        return state.model_copy(update={"undelivered": None})
    names = [get_notifier_name(failure.notifier) for failure in failures]
    undelivered = Undelivered(
        version=formats.UNDELIVERED.version,
        reasons=reasons,
        nobody=is_unheard,
        tries=max((failure.tries for failure in failures), default=1),
        again_at=min((failure.again_at for failure in failures if failure.again_at), default=None),
        failures=tuple(failures),
        notifiers=tuple(notifier_keys),
        failed_notifiers=tuple(dict.fromkeys((*previous.failed_notifiers, *names))),
    )
    return state.model_copy(update={"undelivered": undelivered})


def get_notifier_name(key: str) -> str:
    """Return the name of the class or function in a notifier's key."""
    return key.partition("#")[0]


def _describe_failures(failures: Sequence[FailedDelivery]) -> tuple[str, ...]:
    reasons = []
    for cause in dict.fromkeys(failure.cause for failure in failures):
        names = {
            item.recipient: item.name for item in failures if item.cause == cause and item.name != UNNAMED
        }
        if len(names) > _MAX_NAMES:
            reasons.append(f"{len(names):,} recipients ({cause})")
        elif names:
            reasons.append(f"{join_with_and(list(dict.fromkeys(names.values())))} ({cause})")
        else:
            reasons.append(cause)
    return tuple(reasons)
