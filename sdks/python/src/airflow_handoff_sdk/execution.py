"""Runs a task function and converts its outcome to a terminal message."""

from __future__ import annotations

import logging

from airflow_handoff_sdk.binding import bind, collect_arguments
from airflow_handoff_sdk.context import Context, _context_stack
from airflow_handoff_sdk.errors import HumanTimeout, SdkError, Terminated, TriggerFailed
from airflow_handoff_sdk.outcomes import Fail, Retry, Skip, Suspend, iso_timestamp, now, seconds
from airflow_handoff_sdk.replay import ASK_METHOD
from airflow_handoff_sdk.requests import UNSET, RetryTask, SucceedTask, TaskState

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Callable, Dict, Mapping

    from airflow_handoff_sdk.tasks import Task

    Body = Dict[str, Any]

log = logging.getLogger("airflow_handoff_sdk")
_FAIL_METHOD = "__fail__"


def run_task(
    context: Context,
    registry: Mapping[tuple[str, str], Task],
    import_error: BaseException | None = None,
) -> Body:
    """Run the context's task and return its terminal message.

    :param import_error: the error from loading the program, if any.
    :raises Terminated: after SIGTERM. All other errors become the terminal message.
    """
    _context_stack.append(context)
    task = registry.get((context.dag_id, context.task_id))
    try:
        if import_error is not None:
            raise import_error
        if task is None:
            return _build_removed_message(context, registry)
        for key in context.startup["ti_context"].get("xcom_keys_to_clear") or ():
            context.xcom.delete(key)
        result = _run_function(context, task)
        if result is not None:
            context.xcom.push_result(result)
        return _build_success_message(context)
    except Terminated:
        raise
    except Suspend as suspension:
        return suspension.message
    except BaseException as error:
        try:
            return _build_error_message(error, context, task)
        except BaseException as reporting_error:
            # The try must report a state even if the policy exits or the error cannot be formatted.
            return build_fallback_message(reporting_error, context)
    finally:
        _context_stack.pop()


def _run_function(context: Context, task: Task) -> Any:
    """Return the function's result, or raise the exception that decides the task's state."""
    try:
        result = await_result(_call_function(context, task))
    except BaseException as error:
        member = _unwrap_group(error)
        if isinstance(member, (Suspend, Skip)):  # A deferred or rescheduled task continues without answers.
            context.replay.check_unread_answers(may_fail=isinstance(member, Suspend))
        if member is error:
            raise
        raise member from member.__cause__
    context.replay.check_complete()
    return result


def await_result(value: Any) -> Any:
    """Return what a function has returned, or the result of that if the function is ``async``."""
    if type(value).__name__ != "coroutine":
        return value
    import asyncio  # It is slow to import.

    return asyncio.run(value)


def _unwrap_group(error: BaseException) -> BaseException:
    """Return the member that decides the state, if an exception group such as a ``TaskGroup``'s has one."""
    members = _list_members(error)
    for member in members:
        if isinstance(member, (Fail, HumanTimeout)):
            return member
    return members[0] if all(isinstance(member, Suspend) for member in members) else error


def _list_members(error: BaseException) -> list[BaseException]:
    """Flatten nested groups. They are recognized by name, because Python 3.10 has only a backport."""
    if all(base.__name__ != "BaseExceptionGroup" for base in type(error).__mro__):
        return [error]
    return [member for child in getattr(error, "exceptions", ()) for member in _list_members(child)]


def _build_success_message(context: Context) -> Body:
    declared_outlets = [] if context.dag is None else context.dag.list_outlets(context.task_id)
    for name in declared_outlets:
        profile = {"name": name, "uri": name, "type": "Asset"}
        if profile not in context.assets.outlets:
            context.assets.outlets.append(profile)
    return SucceedTask(
        end_date=_format_now(),
        task_outlets=context.assets.outlets,  # type: ignore[arg-type]
        outlet_events=context.assets.outlet_events,
        rendered_map_index=_get_map_index_label(context),
    )


def _call_function(context: Context, task: Task) -> Any:
    name = context.next_method
    kwargs = context.next_kwargs
    if name is None or name == ASK_METHOD:
        return task.function(**bind(task.function, context, collect_arguments(task.function, context)))
    function = task.resumes.get(name)
    if function is None:
        raise _build_resume_error(name, kwargs, task)
    from airflow_handoff_sdk.jsonsafe import revive

    return function(**bind(function, context, _select_resume_arguments(function, revive(kwargs or {}))))


def _select_resume_arguments(function: Callable[..., Any], kwargs: Body) -> Body:
    """Return the resume arguments, without ``event`` if the function does not accept it."""
    from airflow_handoff_sdk.binding import read_parameters

    names, _, takes_any_keyword = read_parameters(function)
    if takes_any_keyword or "event" in names:
        return kwargs
    return {name: value for name, value in kwargs.items() if name != "event"}


def _build_resume_error(name: str, kwargs: Body | None, task: Task) -> SdkError:
    if name == _FAIL_METHOD:
        return TriggerFailed(str((kwargs or {}).get("error") or "the trigger failed"))
    registered = sorted(task.resumes) or "none"
    return SdkError(
        f"{task.dag_id}.{task.task_id} has no resume function {name!r} (registered: {registered}): "
        f"register it with @{task.__name__}.resume({name!r})"
    )


def _build_removed_message(context: Context, registry: Mapping[tuple[str, str], Task]) -> Body:
    from difflib import get_close_matches

    registered = ", ".join(sorted(f"{dag}.{task}" for dag, task in registry)) or "none"
    similar_ids = get_close_matches(
        context.task_id, [task for dag, task in registry if dag == context.dag_id], 1
    )
    hint = f"; did you mean {similar_ids[0]!r}?" if similar_ids else "."
    name = f"{context.dag_id}.{context.task_id}"
    log.error("No function is registered for %s%s Registered tasks: %s.", name, hint, registered)
    return TaskState(state="removed", end_date=_format_now())


def _build_error_message(error: BaseException, context: Context, task: Task | None) -> Body:
    if isinstance(error, Skip):
        log.info("Skipped. %s", error)
        return TaskState(
            state="skipped", end_date=_format_now(), rendered_map_index=_get_map_index_label(context)
        )
    decision = error if isinstance(error, (Fail, Retry)) else _choose_outcome(error, context, task)
    if decision is not error or not isinstance(error, (Fail, Retry)):
        log.error("The task function failed.", exc_info=error)
    if isinstance(decision, Fail):
        log.error("Failed without retries. %s", decision)
        return _build_failed_message(context)
    delay = decision.after if isinstance(decision, Retry) else None
    reason = _get_retry_reason(decision) or _describe_error(error)
    # Airflow 3.3 accepts a RetryTask with no retries left, and would retry forever.
    if not context.should_retry:
        log.error("Failed with no retries left. %s", reason)
        return _build_failed_message(context)
    log.warning("Retrying%s. %s", "" if delay is None else f" after {seconds(delay):g} s", reason)
    return RetryTask(
        end_date=_format_now(),
        retry_delay_seconds=UNSET if delay is None else seconds(delay),
        retry_reason=_replace_nul(reason),
        rendered_map_index=_get_map_index_label(context),
    )


def _replace_nul(reason: str) -> str:
    """Replace NUL, which PostgreSQL refuses. Do not cut, because the supervisor masks only whole secrets."""
    return reason.replace("\0", "\ufffd")


def build_fallback_message(error: BaseException, context: Context) -> Body:
    """Return a failure message for a try whose terminal message could not be built or encoded."""
    reason = _describe_error(error)
    log.error("Cannot build the task's terminal message. %s", reason)
    if not context.should_retry:
        return TaskState(state="failed", end_date=_format_now())
    return RetryTask(end_date=_format_now(), retry_reason=_replace_nul(reason))


def _choose_outcome(error: BaseException, context: Context, task: Task | None) -> Exception | None:
    """Return the retry policy's decision about an error, or the default decision."""
    decision = _apply_retry_policy(error, context, task)
    # A timeout is final, because a retry would ask the question again.
    return Fail(str(error)) if decision is None and isinstance(error, HumanTimeout) else decision


def _apply_retry_policy(error: BaseException, context: Context, task: Task | None) -> Exception | None:
    if task is None or task.retry_policy is None or not isinstance(error, Exception):
        return None
    try:
        decision = task.retry_policy(error, context)
    except Exception:
        log.exception("The retry policy failed, so Airflow's default behavior applies.")
        return None
    if decision is None or isinstance(decision, (Fail, Retry)):
        return decision
    log.error("The retry policy returned %r instead of Retry, Fail or None.", decision)
    return None


def _build_failed_message(context: Context) -> Body:
    return TaskState(state="failed", end_date=_format_now(), rendered_map_index=_get_map_index_label(context))


def _describe_error(error: BaseException) -> str:
    try:
        text = str(error).encode("utf-8", "replace").decode()
    except Exception:
        text = ""
    return f"{type(error).__name__}: {text}" if text else type(error).__name__


def _get_retry_reason(decision: Exception | None) -> str:
    return decision.reason.encode("utf-8", "replace").decode() if isinstance(decision, Retry) else ""


def _get_map_index_label(context: Context) -> Any:
    return UNSET if context.map_index_label is None else context.map_index_label


def _format_now() -> str:
    return iso_timestamp(now())
