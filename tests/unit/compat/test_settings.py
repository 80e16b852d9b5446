"""Test that invalid settings are logged once and fall back to their defaults."""

from __future__ import annotations

import logging

import pytest
from airflow.configuration import conf

from airflow_handoff.compat import settings, suspension
from airflow_handoff.get_provider_info import get_provider_info

OPTIONS = get_provider_info()["config"]["handoff"]["options"]


def variable(name: str) -> str:
    """Return the environment variable of an option."""
    return f"AIRFLOW__HANDOFF__{name.upper()}"


def test_every_number_has_bounds_and_a_default_within_them(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every boolean option has a valid default too."""
    for name, option in OPTIONS.items():
        monkeypatch.delenv(variable(name), raising=False)
        if option["type"] == "float" and not option["default"]:
            assert settings.get_optional_number(name) is None
        elif option["type"] == "float":
            lowest, highest = settings.BOUNDS[name]
            assert lowest <= settings.get_number(name) == float(option["default"]) <= highest
        elif option["type"] == "boolean":
            assert settings.get_boolean(name) is (option["default"] == "True")
    assert {name for name, option in OPTIONS.items() if option["type"] == "float"} == set(settings.BOUNDS)


@pytest.mark.parametrize("name", sorted(name for name in settings.BOUNDS if OPTIONS[name]["default"]))
@pytest.mark.parametrize("value", ["abc", "8s", "nan", "inf", "1e30", "-1", ""])
def test_invalid_number_uses_default(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, name: str, value: str
) -> None:
    """One log line has the key, the value, the valid range and the default."""
    settings._log_invalid_value.cache_clear()
    monkeypatch.setenv(variable(name), value)
    with caplog.at_level(logging.ERROR):
        found = [settings.get_number(name) for _ in range(3)]
    assert found == [float(OPTIONS[name]["default"])] * 3
    (line,) = [record.getMessage() for record in caplog.records if "handoff" in record.name]
    assert line.startswith(f"[handoff] {name} = {value} is not a number from ")
    assert line.endswith(f"{OPTIONS[name]['default']} is used instead")


def test_bounds_are_inclusive(monkeypatch: pytest.MonkeyPatch) -> None:
    """The minimum and the maximum are accepted."""
    for name, bounds in ((name, settings.BOUNDS[name]) for name in settings.BOUNDS.keys() & OPTIONS):
        for bound in bounds:
            monkeypatch.setenv(variable(name), str(bound))
            assert settings.get_number(name) == bound


@pytest.mark.parametrize(
    ("early", "value", "seconds"),
    [(False, "8", 8), (False, "2", 2), (True, "8", 0), (True, "soon", 0), (True, "2", 2)],
)
def test_default_resume_delay_is_skipped_if_unnecessary(
    monkeypatch: pytest.MonkeyPatch, early: bool, value: str, seconds: int
) -> None:
    """Generated airflow.cfg files contain the default, so it does not count as explicit."""
    monkeypatch.setattr(suspension, "HAS_EARLY_RESUME", early)
    monkeypatch.setenv(variable("settle_seconds"), value)
    assert suspension.get_resume_delay().total_seconds() == seconds
    assert suspension.get_resume_delay(rescheduled=True).total_seconds() == (2 if value == "2" else 8)


def test_resume_delay_grows_with_heartbeat_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    """A worker may notice an exit that much later. An explicit value is unchanged."""
    monkeypatch.setattr(suspension, "HAS_EARLY_RESUME", False)
    monkeypatch.setenv("AIRFLOW__WORKERS__MIN_HEARTBEAT_INTERVAL", "30")
    assert suspension.get_resume_delay().total_seconds() == 33
    monkeypatch.setenv(variable("settle_seconds"), "4")
    assert suspension.get_resume_delay().total_seconds() == 4


def test_invalid_boolean_uses_default(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Airflow's boolean spellings are accepted, and other values leave the check enabled."""
    settings._log_invalid_value.cache_clear()
    monkeypatch.setenv(variable("guard_airflow_api"), "ja")
    with caplog.at_level(logging.ERROR):
        assert settings.get_boolean("guard_airflow_api") is True
    assert "[handoff] guard_airflow_api = ja is not True or False: True is used instead" in caplog.text
    for word in ("False", "f", "0", "True", "t", "1", "False  # incident", "0#1", " TRUE # False"):
        monkeypatch.setenv(variable("guard_airflow_api"), word)
        assert settings.get_boolean("guard_airflow_api") is conf.getboolean("handoff", "guard_airflow_api")


@pytest.mark.parametrize(("executor", "seconds"), [("CeleryExecutor", 0), ("EdgeExecutor", 8)])
def test_a_timer_waits_for_an_edge_worker(
    monkeypatch: pytest.MonkeyPatch, executor: str, seconds: int
) -> None:
    """Answers have no fixed delay on either executor."""
    monkeypatch.setattr(suspension, "HAS_EARLY_RESUME", True)
    monkeypatch.setenv("AIRFLOW__CORE__EXECUTOR", executor)
    assert (suspension.get_timer_delay().total_seconds(), suspension.get_resume_delay().total_seconds()) == (
        seconds,
        0,
    )
