"""Keep apart what Airflow's processes do not share, although ``deployment.py`` runs them all in one."""

from __future__ import annotations

import contextlib
import importlib
import importlib.util
from collections.abc import Iterator
from typing import Any

from airflow._shared import secrets_masker as core_masking
from airflow.sdk._shared import secrets_masker as sdk_masking

#: The value of each attribute of Airflow's global objects that belongs to one process.
ProcessState = dict[tuple[object, str], Any]

_HAS_SDK_SERDE = importlib.util.find_spec("airflow.sdk.serde") is not None
_serde = importlib.import_module("airflow.sdk.serde" if _HAS_SDK_SERDE else "airflow.serialization.serde")


def create_process_state() -> ProcessState:
    """Return the state of a new process, which has read no secret.

    It may deserialize the classes of a Dag that a test has built beforehand, because it cannot parse it.
    """
    state: ProcessState = {(_serde, "_extra_allowed"): set(_serde._extra_allowed)}
    for masker in (core_masking._secrets_masker(), sdk_masking._secrets_masker()):
        state[masker, "patterns"] = set()
        state[masker, "replacer"] = None
    return state


@contextlib.contextmanager
def switch_process(state: ProcessState) -> Iterator[ProcessState]:
    """Act as another process, and keep its changes in *state*. Yield the state of the previous one."""
    previous_state = _replace_state(state)
    try:
        yield previous_state
    finally:
        state.update(_replace_state(previous_state))


def _replace_state(state: ProcessState) -> ProcessState:
    previous_state = {(owner, name): getattr(owner, name) for owner, name in state}
    for (owner, name), value in state.items():
        setattr(owner, name, value)
    return previous_state
