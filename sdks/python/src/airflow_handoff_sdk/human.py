"""Human-in-the-loop requests from within a task function."""

from __future__ import annotations

import copy
import logging

from airflow_handoff_sdk.context import current_context
from airflow_handoff_sdk.errors import HumanTimeout
from airflow_handoff_sdk.jsonsafe import revive
from airflow_handoff_sdk.outcomes import Suspend, iso_duration
from airflow_handoff_sdk.replay import ASK_METHOD, Discarded, describe_content
from airflow_handoff_sdk.requests import UNSET, AwaitInputTask, CreateHITLDetailPayload

TYPE_CHECKING = False
if TYPE_CHECKING:
    from datetime import datetime
    from typing import Any, NoReturn, Sequence

    from airflow_handoff_sdk.outcomes import Duration


class Answer:
    """The user's response, or the defaults if the request timed out."""

    __slots__ = ("_is_decision", "chosen_options", "params_input", "responded_at", "responded_by", "timedout")

    def __init__(self, event: dict[str, Any]) -> None:
        self.chosen_options: list[str] = list(event.get("chosen_options") or ())
        self.params_input: dict[str, Any] = dict(event.get("params_input") or {})
        self.responded_at: datetime | None = revive(event.get("responded_at"))
        self.responded_by: dict[str, str] | None = event.get("responded_by_user")
        self.timedout = bool(event.get("timedout"))
        self._is_decision = False

    @property
    def choice(self) -> str:
        """The first chosen option, or an empty string if there is none."""
        return self.chosen_options[0] if self.chosen_options else ""

    def __bool__(self) -> bool:
        if self._is_decision:
            _fail_for_mistake(
                'An answer is always true, even after "Reject". Test answer.choice, or "answer is not None".'
            )
        return True

    # Without a hash, `answer in {"Reject"}` is an error too.
    def __eq__(self, other: object) -> bool:
        if isinstance(other, (str, bool, list, tuple)):
            _fail_for_mistake(f"An answer never equals {other!r}. Compare answer.choice instead.")
        return NotImplemented


def _fail_for_mistake(message: str) -> NoReturn:
    current_context().replay.fail(message)


def ask_human(
    subject: str,
    options: Sequence[str] = ("OK",),
    *,
    body: str | None = None,
    defaults: Sequence[str] | None = None,
    multiple: bool = False,
    params: dict[str, Any] | None = None,
    assigned_users: Sequence[dict[str, str]] | None = None,
    timeout: Duration | None = None,
    strict: bool | None = None,
) -> Answer:
    """Request input from a user and return the answer.

    The process exits while the request is pending. After the answer, the function runs again from the start
    in a new process, and this call returns. Code before the call must therefore be cheap and safe to repeat.
    A resume function runs again with the same event. Concurrent calls are asked in turn, and must come in
    the same order each time.

    The Dag does not declare the question, so a user gets past it by marking a later task as successful, or
    this one before it asks. For an approval in a native Dag, use ``approval``.

    :param options: one or more unique options.
    :param defaults: the options that are chosen if the request times out.
    :param multiple: whether the user can choose more than one option.
    :param params: form fields by name: a value, or ``{"value": ..., "schema": {...}, "description": ...}``.
    :param assigned_users: the users who can answer, as ``{"id": ..., "name": ...}``. Defaults to all users.
    :param timeout: seconds or a ``timedelta``.
    :param strict: by default, an answer applies only to the body, options and initial values that were
        shown. If those of the question just answered differ when the function runs again, it is asked
        once more. Pass ``False`` if it has a timestamp or a live count.
    :raises Fail: if a question changes a second time, or an earlier one changes.
    :raises HumanTimeout: if a request without defaults times out. The task then fails without retries, unless
        the function catches the error or the retry policy decides otherwise.
    :raises ValueError: for empty or duplicate options, invalid defaults, or an empty list of users.
    """
    from airflow_handoff_sdk.forms import Form  # Most tasks ask nothing.

    context = current_context()
    replay = context.replay
    if isinstance(options, str):
        replay.fail(f"options={options!r} makes each character an option. Pass a list, as in [{options!r}].")
    form = Form(params or {})
    content = describe_content(subject, body, options, form.fields)
    content["assignees"] = [user["id"] for user in assigned_users or ()]
    content["strict"] = strict is not False
    with replay.lock:
        replayed = replay.next(subject, content)
        if isinstance(replayed, dict):
            answer = _read_answer(subject, replayed, options)
            answer.params_input = form.restore_types(answer.params_input)
            return answer
        if isinstance(replayed, Discarded):
            body = replayed.add_notice(body)
            if replayed.is_from_user:  # A timeout must not overrule that user.
                defaults = None
        if assigned_users is not None and not assigned_users:
            raise ValueError("assigned_users names no user. To let any user answer, omit it.")
        _check_options(list(options), list(defaults or ()), multiple)
        context.request(
            CreateHITLDetailPayload(
                ti_id=context.ti_id,
                options=list(options),
                subject=subject,
                body=body,
                defaults=UNSET if defaults is None else list(defaults),
                multiple=multiple,
                params=form.fields,
                assigned_users=[dict(user) for user in assigned_users or ()],  # type: ignore[misc]
            )
        )
        replay.suspension = Suspend(
            AwaitInputTask(
                next_method=ASK_METHOD,
                next_kwargs=replay.build_resume_kwargs(
                    subject, content, context.next_method, context.next_kwargs
                ),
                timeout=UNSET if timeout is None else iso_duration(timeout),
            )
        )
        raise replay.suspension


def _read_answer(subject: str, event: dict[str, Any], options: Sequence[str]) -> Answer:
    if event.get("error"):
        raise HumanTimeout(f"{subject!r}: {event['error']}")
    answer = Answer(copy.deepcopy(event))
    answer._is_decision = len(options) > 1
    user = (answer.responded_by or {}).get("name")
    fields = {"subject": subject, "options": answer.chosen_options, "user": user}
    logging.getLogger("airflow_handoff_sdk").info("Received an answer.", extra=fields)
    return answer


def _check_options(options: list[str], defaults: list[str], multiple: bool) -> None:
    if not all(isinstance(option, str) for option in options):
        raise ValueError(f"options must be strings, got {options!r}")
    if not options or len(set(options)) < len(options):
        raise ValueError(f"options must be non-empty and unique, got {options!r}")
    if not set(defaults) <= set(options) or (len(defaults) > 1 and not multiple):
        raise ValueError(
            f"the defaults {defaults!r} are not a valid choice from {options!r} with multiple={multiple}"
        )
