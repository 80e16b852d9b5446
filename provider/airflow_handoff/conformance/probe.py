"""The optional target task ``probe``, which calls the part of an SDK's API that a case asks for."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from airflow_handoff.conformance.record import RunRecord

PROBE_TASK = "probe"
#: The task whose result is the instruction.
INSTRUCTION_TASK = "instruction"
#: What the task returns for an instruction that it does not implement.
UNKNOWN_RESULT = "unknown"
#: The fields and the behavior of each instruction. Targets rely on them, so a new option needs a new name.
INSTRUCTIONS: Mapping[str, tuple[str, str]] = {
    "run_dates": ("", "Returns the run's [logical date, data interval start, data interval end, run after]."),
    "conf": ("", "Returns the run's conf."),
    "pull": ("task_id key map_index", "Returns the XCom of one instance of a task."),
    "pull_all": ("task_id key", "Returns the list of the XComs of all instances."),
    "connection_extra": ("conn_id", "Returns the connection's extra, parsed as JSON."),
    "log": (
        "message who rows",
        "Logs the message at info, with the string `who` and the integer `rows` as fields.",
    ),
    "task_store_set": ("key value expires_at", "Stores the value until that time."),
    "task_store_get": ("key", "Returns the stored value."),
    "asset_store_set": ("name key value", "Stores the value for the asset with that name."),
    "asset_store_get": ("name key", "Returns that value."),
    "emit": ("name extra", "Emits an event of the asset."),
    "events": (
        "name after before limit ascending",
        "Returns the [timestamp, extra] of each event that Airflow selects with these options.",
    ),
    "ask": (
        "subject body options defaults assigned_users params timeout",
        "Requests human input, and returns [chosen options, form values]. `params` has the initial value of "
        "each field, and `timeout` is in seconds.",
    ),
    "ask_multiple": ("", "Has the keys of `ask`, and lets the user choose several options."),
}


def _render_instructions() -> str:
    lines = ["| `do` | Other keys | Behavior |", "|---|---|---|"]
    for name, (keys, behavior) in INSTRUCTIONS.items():
        key_list = ", ".join(f"`{key}`" for key in keys.split())
        lines.append(f"| `{name}` | {key_list} | {behavior} |")
    return "\n".join(lines)


DESCRIPTION = (
    f"Optional. Reads a map from the XCom of the task `{INSTRUCTION_TASK}`, and calls the SDK's public API "
    "as its key `do` says. It returns {result: VALUE}, where VALUE can be null, or the string "
    f"`{UNKNOWN_RESULT}` for an instruction that it does not implement. Times are milliseconds since 1970, "
    f"or null if the run has none.\n\n{_render_instructions()}"
)


def explain_inapplicable(task: str, record: RunRecord) -> str | None:
    """Return the reason why a run of ``probe`` does not count, or None if it does or is of another task."""
    if task != PROBE_TASK or record.startup_failure:
        return None
    # A target may predate this task and not report it as removed, but then it never asks for the instruction.
    task_ids = [body.get("task_id") for body in record.requests if isinstance(body, dict)]
    if INSTRUCTION_TASK not in task_ids:
        return f"the target does not have the optional task {PROBE_TASK!r}"
    if record.holdings["xcoms"].get("return_value") == UNKNOWN_RESULT:
        return f"the task {PROBE_TASK!r} does not implement this instruction"
    return None
