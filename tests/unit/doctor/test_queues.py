"""Test the diagnostics for stub tasks whose queue has no coordinator."""

from __future__ import annotations

from typing import Any

import pytest

from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.doctor import queues

pytestmark = pytest.mark.compat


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
    text = queues.explain_unrouted_queue("jva", known)
    assert "[sdk] queue_to_coordinator" in text
    assert words in text


@pytest.mark.skipif(HAS_COORDINATORS, reason="this Airflow has coordinators")
def test_older_airflow() -> None:
    """The message states that coordinators require Airflow 3.3."""
    assert "Airflow 3.3" in queues.explain_unrouted_queue("java", {})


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
    text = queues.find_coordinator_problem("java", {"java": spec}) or ""
    assert text.startswith(f"[sdk] coordinators names {spec['classpath']!r} for 'java'")
    assert words in text


def test_unknown_coordinator_key() -> None:
    """The closest key is suggested."""
    assert queues.find_coordinator_problem("jdk", {"jdk17": {}, "node": {}}) == (
        "[sdk] coordinators has no 'jdk'; did you mean 'jdk17'?"
    )


def test_valid_coordinator_is_not_reported() -> None:
    """Other errors are left to Airflow."""
    fine = {"classpath": f"{__name__}.Strict", "kwargs": {"jars_root": "/jars"}}
    assert queues.find_coordinator_problem("java", {"java": fine}) is None
