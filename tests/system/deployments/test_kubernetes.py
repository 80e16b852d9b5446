"""Requests and programs under KubernetesExecutor, with a real Kubernetes API."""

from __future__ import annotations

import json
import math
import re

import pytest
import yaml
from dev.executors import KubernetesStack
from dev.kubelet import PODS, Delays
from dev.stack import NEWEST, ROOT
from tests.system.remote import DAGS, SETTINGS, asking, pod_of, start, vote_at_once

pytestmark = pytest.mark.needs("postgresql")
SECRETS = {
    "AIRFLOW__DATABASE__SQL_ALCHEMY_CONN",
    "AIRFLOW__API_AUTH__JWT_SECRET",
    "AIRFLOW__HANDOFF__SECRET_KEY",
}


@pytest.fixture(scope="module")
def k8s():
    """Airflow with KubernetesExecutor."""
    with KubernetesStack(NEWEST, DAGS, env=SETTINGS) as stack:
        yield stack


def wait_until_no_pod_is_left(run):
    """The executor deletes each pod that exits cleanly."""
    pods = run.stack.kubelet.pods(run.run_id)
    run.stack.until("the pods to exit", lambda: all(pod.exit_code is not None for pod in pods))
    assert [pod.exit_code for pod in pods] == [0] * len(pods)
    run.stack.until("the pods to be deleted", lambda: all(pod.removed for pod in pods))


def working(stack, dag_id):
    """Start the program, and return its run and pod."""
    run = start(stack, dag_id)
    pod = pod_of(run, "work")
    stack.until("the program", (pod.home / "home" / "started").exists)
    return run, pod


def test_a_waiting_request_has_no_pod_and_pods_need_no_secrets(k8s):
    """Both pods of the request write to one log."""
    run = asking(k8s, "single")
    wait_until_no_pod_is_left(run)
    assert run.answer("ask", "Approve").status_code == 200
    assert run.wait_run() == "success", run.describe()
    assert SECRETS & {variable["name"] for variable in pod_of(run, "ask").container["env"]} == set()
    assert len(k8s.kubelet.pods(run.run_id, "ask")) == 2
    assert "Asking ask: Pay?" in run.task_log("ask")


@pytest.mark.full
def test_simultaneous_votes_cost_one_slow_pod_each(k8s):
    """Each pod is also reported late, so that it overlaps with the next."""
    k8s.kubelet.run_delays["slow"] = Delays(start=10, exit=5)
    run = asking(k8s, "quorum", "slow")
    assert vote_at_once(run) == [200] * 3, run.describe()
    assert run.wait_run() == "success", run.describe()
    assert len(k8s.kubelet.pods(run.run_id)) == 4


@pytest.mark.full
def test_a_pod_override_gives_the_key_to_one_task(k8s):
    """The Kubernetes page recommends this."""
    secret = {"metadata": {"name": "handoff"}, "stringData": {"secret-key": "for one task"}}
    k8s.cluster.client.post("/api/v1/namespaces/default/secrets", json=secret).raise_for_status()
    run = start(k8s, "own_key")
    assert run.wait_run() == "success", run.describe()
    assert run.xcom("has_key") is True


@pytest.mark.parametrize("dag_id", ["stub", pytest.param("runtime", marks=pytest.mark.full)])
def test_a_program_can_finish_while_its_node_is_drained(k8s, dag_id):
    """A Python task can use the grace period too."""
    run, pod = working(k8s, dag_id)
    k8s.kubelet.delete(pod, grace_seconds=120)
    k8s.until("SIGTERM", lambda: pod.terminating)
    (pod.home / "home" / "finish").touch()
    assert (run.wait_run(), run.xcom("work")) == ("success", "done"), run.describe()
    # Airflow applies a coordinator's extra only to stub tasks.
    uses_image, warns = (
        pod.container["image"] == "airflow-python:1",
        "set executor_config" in run.task_log("work"),
    )
    assert (uses_image, warns) == (dag_id == "stub", dag_id == "runtime")


@pytest.mark.full
def test_a_denied_start_leaves_no_pod(k8s):
    """The task keeps the state and the note that the start check gave it."""
    run = asking(k8s, "denied")
    marked = k8s.client("alice").patch(f"{run.api}/taskInstances/prepare", json={"new_state": "success"})
    assert marked.status_code == 200
    run.wait_tasks({"pay": "failed"})
    wait_until_no_pod_is_left(run)
    denied = run.task_instance("pay")
    assert (denied["state"], denied["try_number"], "ask is still pending" in denied["note"]) == (
        "failed",
        1,
        True,
    )


@pytest.mark.full
def test_a_request_is_listed_while_the_pod_of_a_reminder_starts(k8s):
    """The request is still unanswered, although its task is not suspended."""
    delays = k8s.kubelet.run_delays["listed"] = Delays()
    run = asking(k8s, "reminded", "listed")
    delays.start = math.inf
    pod_of(run, "ask", 1)
    listed, status = (k8s.client("alice").get(path) for path in ("/handoff/v1/requests", run.route))
    delays.start = 0
    assert ('"listed"' in listed.text, status.json()["status"]) == (True, "Interrupted")
    assert run.answer("ask", "Approve").status_code == 200
    assert run.wait_run() == "success", run.describe()


@pytest.mark.full
def test_kubernetes_accepts_the_documented_ingress(k8s):
    """Its pattern exempts only the paths that authenticate their own requests."""
    page = (ROOT / "docs" / "operations" / "kubernetes.md").read_text()
    ingress = yaml.safe_load(re.search(r"apiVersion: networking.*?(?=```)", page, re.DOTALL)[0])
    url = "/apis/networking.k8s.io/v1/namespaces/default/ingresses?fieldValidation=Strict"
    created = k8s.cluster.client.post(url, json=ingress)
    assert created.status_code == 201, created.text
    pattern = ingress["spec"]["rules"][0]["http"]["paths"][0]["path"]
    public = ["link", "static/a.css", "v1/slack", "v1/runs/r/callbacks/k", "v1/dags/d/runs/r/callbacks/k"]
    private = ["inbox", "v1/audit", "v1/links/end", "v1/dags/d/runs/r/approve/k"]
    assert [path for path in public + private if re.match(pattern, f"/handoff/{path}")] == public


@pytest.mark.full
def test_the_doctor_checks_a_runtime_in_its_own_pod(k8s):
    """The pod has only the coordinator settings, as on the Kubernetes page."""
    env = [{"name": name, "value": value} for name, value in SETTINGS.items() if "__SDK__" in name]
    container = {"name": "doctor", "image": "any", "command": ["handoff", "doctor", "--json"], "env": env}
    metadata = {"name": "doctor", "annotations": {"run_id": "doctor"}}
    manifest = {"metadata": metadata, "spec": {"restartPolicy": "Never", "containers": [container]}}
    k8s.cluster.client.post(PODS, json=manifest).raise_for_status()
    k8s.until("the doctor", lambda: [pod for pod in k8s.kubelet.pods("doctor") if pod.exit_code is not None])
    report = json.loads(k8s.cluster.client.get(f"{PODS}/doctor/log").text.splitlines()[-1])
    warnings = [one["check"] for one in report["findings"] if one["level"] != "ok"]
    assert sorted(warnings) == ["not-checked", "queues-unread"]
