"""Ask the API server whether it can read the files of a request. Without the plugin, that is unknown."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING

from airflow.configuration import conf

from airflow_handoff._airflow import plugin_calls
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.uploads import Upload

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

#: A share can show a new file late, and a store can fail once.
_ATTEMPTS = 4
_PAUSE_SECONDS = 1.0
#: How long to wait for a store that is still reading, as when many tasks attach large files together.
_MAX_SLOW_SECONDS = 60.0


def find_read_back_problem(ti: RuntimeTaskInstanceProtocol, file: File) -> str | None:
    """Return why the plugin cannot read an object that this run has written."""
    return _poll(lambda timeout: plugin_calls.read_back_object(ti, file.sha256, file.size, timeout))


def find_unreadable_file(ti: RuntimeTaskInstanceProtocol, files: Iterable[File]) -> str:
    """Describe the first of a request's files that approvers cannot open, or return an empty string."""
    for file in dict.fromkeys(files):
        check = plugin_calls.read_back_object if isinstance(file, Upload) else plugin_calls.check_file
        if problem := _poll(partial(check, ti, file.sha256, file.size)):
            return (
                f"{file.name!r} cannot be read. The API server reports: {problem} Check the store before you "
                "clear the task."
            )
    return ""


def _poll(check: Callable[[float], plugin_calls.FileCheck]) -> str | None:
    # The plugin must give up before the worker does, which could not tell the cause.
    timeout = 0.8 * conf.getfloat("workers", "execution_api_timeout", fallback=5.0)
    give_up_at = time.monotonic() + _MAX_SLOW_SECONDS
    failure_count = 0
    while problem := (reply := check(timeout)).get("problem"):
        if not (reply.get("is_slow") and time.monotonic() < give_up_at):
            failure_count += 1
        if failure_count == _ATTEMPTS or reply.get("is_final"):
            return problem
        time.sleep(_PAUSE_SECONDS)
    return None
