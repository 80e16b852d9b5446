"""Read and validate numeric and boolean ``[handoff]`` settings.

An invalid value is logged once and replaced by the default, so that a typo does not fail every task.
"""

from __future__ import annotations

import functools
import logging
import math
from typing import Any

from airflow_handoff.get_provider_info import get_provider_info

log = logging.getLogger(__name__)

#: The lowest and the highest value that each number may have.
BOUNDS: dict[str, tuple[float, float]] = {
    "poke_interval": (0.1, 86_400),
    "poke_interval_max": (0.1, 86_400),
    "poke_rate": (0.01, 1_000),
    "settle_seconds": (0, 3_600),
    "max_answer_wait": (1, 3_600),
    "metrics_interval": (0, 86_400),
    "notifier_timeout": (0.1, 86_400),
    "link_lifetime": (60, 31_536_000),
}
#: The options that ``guards = False`` turns off.
GUARDS = ("start_check", "guard_mark_success", "guard_partial_clears", "guard_airflow_api")
BOOLEANS = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}


@functools.cache
def default(name: str) -> str:
    """Return the default of an option as the provider's metadata declares it."""
    return str(get_provider_info()["config"]["handoff"]["options"][name]["default"])


def number(name: str) -> float:
    """Read a number in :data:`BOUNDS`, falling back to the default if it is invalid."""
    value = optional_number(name)
    return float(default(name)) if value is None else value


def optional_number(name: str) -> float | None:
    """Read a number in :data:`BOUNDS`, or return ``None`` if it is empty or invalid."""
    lowest, highest = BOUNDS[name]
    found = _read(name)
    if not found and not default(name):
        return None
    try:
        value = float(found)
    except ValueError:
        value = math.nan
    if lowest <= value <= highest:
        return value
    _complain(name, found, f"a number from {lowest:g} to {highest:g}")
    return None


def switch(name: str) -> bool:
    """Read a boolean, falling back to the default if it is invalid."""
    found = _read(name)
    if name in GUARDS and not switch("guards"):
        return False
    if name == "guard_mark_success" and found.strip().lower() not in BOOLEANS:
        return switch("guard_airflow_api")
    value = BOOLEANS.get(found.strip().lower())
    if value is not None:
        return value
    _complain(name, found, "True or False")
    return BOOLEANS[default(name).lower()]


def _read(name: str) -> str:
    from airflow.configuration import conf

    # A worker that has not loaded provider metadata knows no default.
    found: Any = conf.get("handoff", name, fallback=default(name))
    return str(found)


@functools.lru_cache(maxsize=64)
def _complain(name: str, found: str, expected: str) -> None:
    used = default(name) or "the default"
    log.error("[handoff] %s = %s is not %s: %s is used instead", name, found, expected, used)
