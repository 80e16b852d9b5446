"""What the Kubernetes page says about lost pods and restarts."""

from __future__ import annotations

import math
import time

import pytest
from dev.executors import KubernetesStack
from dev.kubelet import Delays
from dev.stack import NEWEST
from tests.system.remote import DAGS, asking, pod_of

pytestmark = [pytest.mark.needs("postgresql"), pytest.mark.full]


@pytest.fixture(scope="module")
def k8s():
    """Airflow with KubernetesExecutor, which soon notices a task that stays queued."""
    timeout = {
        "AIRFLOW__SCHEDULER__TASK_QUEUED_TIMEOUT": "60",
        "AIRFLOW__SCHEDULER__TASK_QUEUED_TIMEOUT_CHECK_INTERVAL": "5",
    }
    with KubernetesStack(NEWEST, DAGS, env=timeout) as stack:
        yield stack


@pytest.mark.parametrize("overlaps", [False, True])
def test_an_answer_survives_the_loss_of_its_pod(k8s, overlaps):
    """If the previous pod ends after the next was created, the executor ignores the loss of that one."""
    run_id = f"lost_{overlaps}"
    delays = k8s.kubelet.run_delays[run_id] = Delays(exit=math.inf if overlaps else 0)
    run = asking(k8s, "single", run_id)
    first, delays.start = pod_of(run, "ask"), math.inf
    k8s.until("the first pod", lambda: overlaps or first.removed)
    assert run.answer("ask", "Approve").status_code == 200
    second, delays.exit = pod_of(run, "ask", 1), 0
    k8s.until("the first pod", lambda: first.removed)
    k8s.kubelet.delete(second)
    k8s.until("the second pod", lambda: second.removed)
    delays.start = 0
    assert run.wait_run() == "success", run.describe()
    assert run.task_instance("ask")["try_number"] == 1
    events = [entry["event"] for entry in k8s.get("eventLogs", run_id=run_id, limit=100)["event_logs"]]
    assert ("stuck in queued reschedule" in events) is overlaps


def test_a_timer_runs_after_an_outage_of_the_api_server(k8s):
    """Its first pod gives up, and the task has no retries."""
    run = asking(k8s, "escalated")
    k8s.stop("api-server")
    pod = pod_of(run, "ask", 1)
    k8s.until("the pod to fail", lambda: pod.phase == "Failed")
    k8s.start("api-server")
    k8s.wait_healthy()
    finish_escalated_request(run)
    k8s.until("the failed pod to be deleted", lambda: pod.removed)


def finish_escalated_request(run):
    """Answer as the user of the escalation, in the first attempt."""
    run.stack.until("the escalation", lambda: "Escalated to level 1" in run.task_log("ask"))
    assert run.answer("ask", "Approve", user="bob").status_code == 200
    assert (run.wait_run(), run.task_instance("ask")["try_number"]) == ("success", 1)


def test_a_timer_waits_while_the_scheduler_is_stopped(k8s):
    """The escalation happens after the restart, in the same attempt."""
    run = asking(k8s, "escalated")
    due = time.monotonic() + 10
    k8s.stop("scheduler")
    k8s.stop("api-server")
    k8s.until("the escalation to be due", lambda: time.monotonic() > due)
    k8s.start("api-server")
    k8s.wait_healthy()
    k8s.start("scheduler")
    finish_escalated_request(run)
