"""Runs a task function and converts its outcome to a terminal message."""

from __future__ import annotations

import logging

from airflow_handoff_sdk.binding import bind, bound_arguments
from airflow_handoff_sdk.context import Context, _current
from airflow_handoff_sdk.errors import HumanTimeout, SdkError, Terminated, TriggerFailed
from airflow_handoff_sdk.outcomes import Fail, Retry, Skip, Suspend, iso_timestamp, now, seconds
from airflow_handoff_sdk.replay import ASKED
from airflow_handoff_sdk.requests import UNSET, RetryTask, SucceedTask, TaskState

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Callable, Dict, Mapping

    from airflow_handoff_sdk.tasks import Task

    Body = Dict[str, Any]

log = logging.getLogger("airflow_handoff_sdk")
_FAILED = "__fail__"


def run_task(
    context: Context,
    registry: Mapping[tuple[str, str], Task],
    import_error: BaseException | None = None,
) -> Body:
    """Run the context's task and return its terminal message.

    :param import_error: the error from loading the program, if any.
    :raises Terminated: after SIGTERM. All other errors become the terminal message.
    """
    _current.append(context)
    found = registry.get((context.dag_id, context.task_id))
    try:
        if import_error is not None:
            raise import_error
        if found is None:
            return _removed(context, registry)
        for key in context.startup["ti_context"].get("xcom_keys_to_clear") or ():
            context.xcom.delete(key)
        result = _call(context, found)
        if result is not None:
            context.xcom.push_result(result)
        return _succeeded(context)
    except Terminated:
        raise
    except Suspend as suspension:
        return suspension.message
    except BaseException as error:
        try:
            return _report_error(error, context, found)
        except BaseException as second:
            # The try must report a state even if the policy exits or the error cannot be formatted.
            return fallback_message(second, context)
    finally:
        _current.pop()


def _succeeded(context: Context) -> Body:
    for name in context.dag.outlets_of(context.task_id) if context.dag is not None else ():
        profile = {"name": name, "uri": name, "type": "Asset"}
        if profile not in context.assets.outlets:
            context.assets.outlets.append(profile)
    return SucceedTask(
        end_date=_now(),
        task_outlets=context.assets.outlets,  # type: ignore[arg-type]
        outlet_events=context.assets.outlet_events,
        rendered_map_index=_label(context),
    )


def _call(context: Context, found: Task) -> Any:
    name, kwargs = context.next_method, context.next_kwargs
    if name is None or name == ASKED:
        return found.function(**bind(found.function, context, bound_arguments(found.function, context)))
    function = found.resumes.get(name)
    if function is None:
        raise _no_resume(name, kwargs, found)
    from airflow_handoff_sdk.jsonsafe import revive

    return function(**bind(function, context, _resume_arguments(function, revive(kwargs or {}))))


def _resume_arguments(function: Callable[..., Any], kwargs: Body) -> Body:
    """Return the resume arguments, without ``event`` if the function does not accept it."""
    from airflow_handoff_sdk.binding import parameters

    names, _, open_ended = parameters(function)
    return kwargs if open_ended else {k: v for k, v in kwargs.items() if k != "event" or k in names}


def _no_resume(name: str, kwargs: Body | None, found: Task) -> SdkError:
    if name == _FAILED:
        return TriggerFailed(str((kwargs or {}).get("error") or "the trigger failed"))
    known = sorted(found.resumes) or "none"
    return SdkError(
        f"{found.dag_id}.{found.task_id} has no resume function {name!r} (registered: {known}): "
        f"register it with @{found.__name__}.resume({name!r})"
    )


def _removed(context: Context, registry: Mapping[tuple[str, str], Task]) -> Body:
    from difflib import get_close_matches

    known = ", ".join(sorted(f"{dag}.{task}" for dag, task in registry)) or "none"
    close = get_close_matches(context.task_id, [task for dag, task in registry if dag == context.dag_id], 1)
    hint = f"; did you mean {close[0]!r}?" if close else "."
    name = f"{context.dag_id}.{context.task_id}"
    log.error("No function is registered for %s%s Registered tasks: %s.", name, hint, known)
    return TaskState(state="removed", end_date=_now())


def _report_error(error: BaseException, context: Context, found: Task | None) -> Body:
    if isinstance(error, Skip):
        log.info("Skipped. %s", error)
        return TaskState(state="skipped", end_date=_now(), rendered_map_index=_label(context))
    decided = error if isinstance(error, (Fail, Retry)) else _decided(error, context, found)
    if decided is not error or not isinstance(error, (Fail, Retry)):
        log.error("The task function failed.", exc_info=error)
    if isinstance(decided, Fail):
        log.error("Failed without retries. %s", decided)
        return _failed(context)
    delay = decided.after if isinstance(decided, Retry) else None
    reason = _retry_reason(decided) or _reason(error)
    # Airflow 3.3 accepts a RetryTask with no retries left, and would retry forever.
    if not context.should_retry:
        log.error("Failed with no retries left. %s", reason)
        return _failed(context)
    log.warning("Retrying%s. %s", "" if delay is None else f" after {seconds(delay):g} s", reason)
    return RetryTask(
        end_date=_now(),
        retry_delay_seconds=UNSET if delay is None else seconds(delay),
        retry_reason=_storable(reason),
        rendered_map_index=_label(context),
    )


def _storable(reason: str) -> str:
    """Replace NUL, which PostgreSQL refuses. Do not cut, because the supervisor masks only whole secrets."""
    return reason.replace("\0", "\ufffd")


def fallback_message(error: BaseException, context: Context) -> Body:
    """Return a failure message for a try whose terminal message could not be built or encoded."""
    reason = _reason(error)
    log.error("Cannot build the task's terminal message. %s", reason)
    if not context.should_retry:
        return TaskState(state="failed", end_date=_now())
    return RetryTask(end_date=_now(), retry_reason=_storable(reason))


def _decided(error: BaseException, context: Context, found: Task | None) -> Exception | None:
    """Return the retry policy's decision about an error, or the default decision."""
    decided = _by_policy(error, context, found)
    # A timeout is final, because a retry would ask the question again.
    return Fail(str(error)) if decided is None and isinstance(error, HumanTimeout) else decided


def _by_policy(error: BaseException, context: Context, found: Task | None) -> Exception | None:
    if found is None or found.retry_policy is None or not isinstance(error, Exception):
        return None
    try:
        decided = found.retry_policy(error, context)
    except Exception:
        log.exception("The retry policy failed, so Airflow's default behavior applies.")
        return None
    if decided is None or isinstance(decided, (Fail, Retry)):
        return decided
    log.error("The retry policy returned %r instead of Retry, Fail or None.", decided)
    return None


def _failed(context: Context) -> Body:
    return TaskState(state="failed", end_date=_now(), rendered_map_index=_label(context))


def _reason(error: BaseException) -> str:
    try:
        text = str(error).encode("utf-8", "replace").decode()
    except Exception:
        text = ""
    return f"{type(error).__name__}: {text}" if text else type(error).__name__


def _retry_reason(decided: Exception | None) -> str:
    return decided.reason.encode("utf-8", "replace").decode() if isinstance(decided, Retry) else ""


def _label(context: Context) -> Any:
    return UNSET if context.map_index_label is None else context.map_index_label


def _now() -> str:
    return iso_timestamp(now())
