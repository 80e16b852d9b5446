"""Test the diagnostics for stub tasks whose queue has no coordinator."""

from __future__ import annotations

import logging
from types import SimpleNamespace
from typing import Any

import pluggy
import pytest

from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.doctor import queues
from airflow_handoff.server.plugin import HandoffPlugin, QueueListener


class Specs:
    """The hook as Airflow specifies it."""

    @pluggy.HookspecMarker("airflow")
    def on_task_instance_running(self, previous_state: object, task_instance: object) -> None:
        """Handle the start of a task."""


class _StubOperator:
    """A class with the same name as Airflow's."""

    queue = "jva"


@pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")
@pytest.mark.parametrize(
    ("known", "words"),
    [
        ({"java": "jdk", "node": "n"}, "did you mean 'java'?"),
        ({"node": "n", "go": "g"}, "go, node"),
        ({}, "empty"),
    ],
)
def test_misspelt_queue(known: dict[str, str], words: str) -> None:
    """The message names the key, the queue and the closest valid name."""
    text = queues.explain("jva", known)
    assert "[sdk] queue_to_coordinator" in text
    assert words in text


@pytest.mark.skipif(HAS_COORDINATORS, reason="this Airflow has coordinators")
def test_older_airflow() -> None:
    """The message states that coordinators require Airflow 3.3."""
    assert "Airflow 3.3" in queues.explain("java", {})


def test_listener_ignores_other_tasks(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The listener writes one line for a stub and nothing for any other task."""
    monkeypatch.setattr(queues, "_queues", lambda: {"java": "jdk"})
    listener = QueueListener()
    with caplog.at_level(logging.INFO, logger="airflow.task"):
        queues.log.propagate, before = True, queues.log.propagate
        try:
            listener.on_task_instance_running(SimpleNamespace(task=SimpleNamespace(queue="jva")))
            assert caplog.records == []
            listener.on_task_instance_running(SimpleNamespace(task=_StubOperator()))
        finally:
            queues.log.propagate = before
    (record,) = caplog.records
    assert "runs as Python" in record.getMessage()


def test_plugin_registers_listener(monkeypatch: pytest.MonkeyPatch) -> None:
    """Airflow's own listener manager calls the plugin's listener."""
    (listener,) = HandoffPlugin.listeners
    manager = pluggy.PluginManager("airflow")
    manager.add_hookspecs(Specs())
    manager.register(listener)
    called = []
    monkeypatch.setattr(queues, "report_unrouted_stub", called.append)
    manager.hook.on_task_instance_running(previous_state=None, task_instance="ti")
    assert called == ["ti"]


# -- invalid coordinator configuration


class Strict:
    """A custom coordinator."""

    def __init__(self, *, jars_root: str) -> None:
        """Take one keyword."""

    def execute_task(self, **kwargs: object) -> None:
        """Run nothing."""


class NoCoordinator:
    """A class that is not a coordinator."""


@pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")
@pytest.mark.parametrize(
    ("spec", "words"),
    [
        (
            {"classpath": "airflow_handoff.coordinators.JavaCordinator"},
            "no 'JavaCordinator'; did you mean 'airflow_handoff.coordinators.JavaCoordinator'?",
        ),
        (
            {"classpath": "airflow_handoff.coordinator.JavaCoordinator"},
            "did you mean 'airflow_handoff.coordinators.JavaCoordinator'?",
        ),
        ({"classpath": "JavaCoordinator"}, "cannot be imported"),
        ({"classpath": f"{__name__}.NoCoordinator"}, "no execute_task"),
        (
            {"classpath": f"{__name__}.Strict", "kwargs": {"jar_root": "/jars"}},
            "which does not take 'jar_root'; did you mean 'jars_root'?",
        ),
        (
            {"classpath": f"{__name__}.Strict"},
            "jars_root",
        ),
    ],
)
def test_coordinator_cannot_be_created(spec: dict[str, Any], words: str) -> None:
    """The message names the key, the classpath, the argument and the closest valid name."""
    text = queues.trouble("java", {"java": spec}) or ""
    assert text.startswith(f"[sdk] coordinators names {spec['classpath']!r} for 'java'")
    assert words in text


def test_unknown_coordinator_key() -> None:
    """The closest key is suggested."""
    assert queues.trouble("jdk", {"jdk17": {}, "node": {}}) == (
        "[sdk] coordinators has no 'jdk'; did you mean 'jdk17'?"
    )


def test_valid_coordinator_is_not_reported() -> None:
    """Other errors are left to Airflow."""
    fine = {"classpath": f"{__name__}.Strict", "kwargs": {"jars_root": "/jars"}}
    assert queues.trouble("java", {"java": fine}) is None
