"""Requests survive a deployment that restarts the schedulers and the API server of KubernetesExecutor."""

from __future__ import annotations

import pytest
from dev.executors import KubernetesStack
from dev.stack import NEWEST, ROOT
from tests.chaos import outages

pytestmark = [pytest.mark.needs("postgresql"), pytest.mark.full]


def test_mapped_requests_survive_an_outage_and_leave_no_failed_pods():
    """Airflow would keep each failed pod, and report it again while the next one runs."""
    users = {"admin": "admin", "ada": "user"}
    options = {"users": users, "dag_files": ["outage.py"], "env": outages.SETTINGS}
    stack = KubernetesStack(NEWEST, ROOT / "tests/chaos/dags", **options)
    stack.has_second_scheduler = True
    with stack:
        outages.open_batch(stack, "run")
        with outages.interrupt(stack, seconds=180):
            outages.answer_batch(stack, "run")
        marked = outages.finish_batch(stack, "run")
        failed = [pod for pod in stack.kubelet.pods("run") if pod.phase == "Failed"]
        assert failed
        assert {pod.annotation("map_index") for pod in failed if not pod.removed} <= {str(marked)}
