"""Read settings, and validate the numeric and boolean ones in ``[handoff]``.

An invalid value is logged once and replaced by the default, so that a typo does not fail every task.
"""

from __future__ import annotations

import functools
import logging
import math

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
_BOOLEANS = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}


@functools.cache
def get_default(name: str) -> str:
    """Return the default of an option as the provider's metadata declares it."""
    return str(get_provider_info()["config"]["handoff"]["options"][name]["default"])


def get_number(name: str) -> float:
    """Read a number in :data:`BOUNDS`, falling back to the default if it is invalid."""
    value = get_optional_number(name)
    return float(get_default(name)) if value is None else value


def get_optional_number(name: str) -> float | None:
    """Read a number in :data:`BOUNDS`, or return ``None`` if it is empty or invalid."""
    lowest, highest = BOUNDS[name]
    text = _read_option(name)
    if not text and not get_default(name):
        return None
    try:
        value = float(text)
    except ValueError:
        value = math.nan
    if lowest <= value <= highest:
        return value
    _log_invalid_value(name, text, f"a number from {lowest:g} to {highest:g}")
    return None


def get_boolean(name: str) -> bool:
    """Read a boolean, falling back to the default if it is invalid."""
    text = _read_option(name)
    if name in GUARDS and not get_boolean("guards"):
        return False
    value = parse_boolean(text)
    if name == "guard_mark_success" and value is None:
        return get_boolean("guard_airflow_api")
    if value is not None:
        return value
    _log_invalid_value(name, text, "True or False")
    return _BOOLEANS[get_default(name).lower()]


def get_text(name: str) -> str:
    """Read a string without the whitespace around it."""
    return _read_option(name).strip()


def parse_boolean(text: str) -> bool | None:
    """Parse a boolean as Airflow does, which ignores a comment after it. Return ``None`` if it is invalid."""
    return _BOOLEANS.get(text.partition("#")[0].strip().lower())


def read_airflow_option(section: str, name: str) -> str:
    """Return an option of any section as a string, which is empty if the option is not set."""
    from airflow.configuration import conf

    return str(conf.get(section, name, fallback="") or "")


def _read_option(name: str) -> str:
    from airflow.configuration import conf

    # A worker that has not loaded provider metadata knows no default.
    return str(conf.get("handoff", name, fallback=get_default(name)))


@functools.lru_cache(maxsize=64)
def _log_invalid_value(name: str, text: str, expected: str) -> None:
    replacement = get_default(name) or "the default"
    log.error("[handoff] %s = %s is not %s: %s is used instead", name, text, expected, replacement)
