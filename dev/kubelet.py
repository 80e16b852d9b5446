"""A stand-in for the kubelet that runs the first container of each pod as a local process.

Images are not pulled. A pod gets the variables in its spec and its own home and temporary directory, but it
runs as the current user and sees the whole file system.
"""

from __future__ import annotations

import base64
import getpass
import os
import signal
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from dev.control_plane import LOOPBACK, NAMESPACE, ControlPlane
from dev.processes import MARK, Component, kill_components

PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
_NODE = "local"
_KILLED = 128 + signal.SIGKILL


@dataclass
class Delays:
    """Seconds until a pod starts, and until its exit is reported. Changes apply to waiting pods."""

    start: float = 0.0
    exit: float = 0.0


@dataclass
class Pod:
    """A pod that the kubelet has seen.

    :param manifest: The last version that the API returned.
    :param phase: The last phase that the kubelet reported.
    :param terminating: Whether it has been sent SIGTERM.
    :param removed: Whether it no longer exists in the API.
    """

    manifest: dict[str, Any]
    home: Path
    phase: str = "Pending"
    process: Component | None = None
    exit_code: int | None = None
    terminating: bool = False
    removed: bool = False

    @property
    def name(self) -> str:
        """The name of the pod."""
        return str(self.manifest["metadata"]["name"])

    @property
    def container(self) -> dict[str, Any]:
        """The container that runs the task."""
        return dict(self.manifest["spec"]["containers"][0])

    @property
    def deleted(self) -> bool:
        """Whether deletion has been requested."""
        return self.removed or "deletionTimestamp" in self.manifest["metadata"]

    def annotation(self, name: str) -> str:
        """Return an annotation, such as Airflow's ``run_id`` or ``task_id``."""
        return str(self.manifest["metadata"].get("annotations", {}).get(name, ""))


class Kubelet:
    """Runs the pods of the default namespace until the context exits.

    :param home: The parent of the pods' directories.
    :param path: The ``PATH`` of every image.
    :param delays: The default delays. ``run_delays`` overrides them by run ID.
    """

    def __init__(self, cluster: ControlPlane, home: Path, path: str, delays: Delays) -> None:
        self.delays = delays
        self.run_delays: dict[str, Delays] = {}
        self.errors: list[Exception] = []
        self._cluster, self._api, self._home, self._path = cluster, cluster.client, home, path
        self._pods: dict[str, Pod] = {}
        self._threads: list[threading.Thread] = []
        self._closed = threading.Event()

    def __enter__(self) -> Kubelet:
        self._logs = _log_server(self._cluster.key_pair, self._pods)
        status = {
            "addresses": [{"type": "InternalIP", "address": LOOPBACK}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": self._logs.server_port}},
        }
        node = {"metadata": {"name": _NODE}, "status": status}
        self._api.post("/api/v1/nodes", json=node).raise_for_status()
        self._spawn(self._logs.serve_forever)
        self._spawn(self._poll)
        return self

    def __exit__(self, *error: object) -> None:
        self._closed.set()
        self._logs.shutdown()
        self._logs.server_close()
        for thread in self._threads:
            thread.join()

    def pods(self, run_id: str, task_id: str | None = None) -> list[Pod]:
        """Return the pods of a run, oldest first, including those that no longer exist."""
        of_run = [pod for pod in list(self._pods.values()) if pod.annotation("run_id") == run_id]
        return [pod for pod in of_run if task_id in (None, pod.annotation("task_id"))]

    def delete(self, pod: Pod, grace_seconds: int = 30) -> None:
        """Delete a pod, as a node drain does."""
        self._call("DELETE", pod, params={"gracePeriodSeconds": grace_seconds})

    def _spawn(self, function: Callable[..., None], *arguments: Any) -> None:
        def run() -> None:
            try:
                function(*arguments)
            except Exception as error:
                self.errors.append(error)

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        self._threads.append(thread)

    def _poll(self) -> None:
        while not self._closed.wait(0.25):
            items = self._api.get(PODS).raise_for_status().json()["items"]
            listed = {item["metadata"]["name"]: item for item in items}
            for name, pod in self._pods.items():
                pod.manifest, pod.removed = listed.get(name, pod.manifest), name not in listed
            for name in listed.keys() - self._pods.keys():
                self._pods[name] = Pod(listed[name], self._home / name)
                self._spawn(self._run, self._pods[name])

    def _run(self, pod: Pod) -> None:
        """Take a pod through its life cycle."""

        def get_delays() -> Delays:
            return self.run_delays.get(pod.annotation("run_id"), self.delays)

        self._call("POST", pod, "/binding", json={"metadata": {"name": pod.name}, "target": {"name": _NODE}})
        self._report(pod, "Pending", {"waiting": {"reason": "ContainerCreating"}})
        self._wait(lambda waited: pod.deleted or waited >= get_delays().start)
        pod.exit_code = code = _KILLED if pod.deleted or self._closed.is_set() else self._execute(pod)
        self._wait(lambda waited: waited >= get_delays().exit)
        reason = "ContainerStatusUnknown" if pod.process is None else "Error" if code else "Completed"
        ended = {"exitCode": code, "reason": reason, "finishedAt": _now()}
        self._report(pod, "Failed" if code else "Succeeded", {"terminated": ended})
        self._wait(lambda waited: pod.deleted)
        self.delete(pod, grace_seconds=0)

    def _execute(self, pod: Pod) -> int:
        """Run the container and return its exit code."""
        env, uid = self._build_environment(pod), pod.manifest["metadata"]["uid"]
        command = [*pod.container.get("command", ()), *pod.container.get("args", ())]
        process = Component(pod.name, command, env={**env, MARK: uid}, log=pod.home / "log", cwd=pod.home)
        pod.process = process
        try:
            self._report(pod, "Running", {"running": {"startedAt": _now()}})
            self._wait(lambda waited: pod.deleted or process.returncode() is not None)
            if process.returncode() is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGTERM)  # As the init process of Airflow's image does.
                pod.terminating = True
                grace = pod.manifest["metadata"].get("deletionGracePeriodSeconds", 0)
                self._wait(lambda waited: waited >= grace or process.returncode() is not None)
        finally:
            kill_components([process], uid)
        code = process.process.returncode
        return code if code >= 0 else 128 - code

    def _build_environment(self, pod: Pod) -> dict[str, str]:
        env = {"PATH": self._path, "USER": getpass.getuser()}
        for name in ("HOME", "TMPDIR", "AIRFLOW_HOME"):
            (pod.home / name.lower()).mkdir(parents=True)
            env[name] = str(pod.home / name.lower())
        for variable in pod.container.get("env", ()):
            env[variable["name"]] = variable.get("value", "")
            if reference := variable.get("valueFrom", {}).get("secretKeyRef"):
                secret = self._api.get(f"/api/v1/namespaces/{NAMESPACE}/secrets/{reference['name']}")
                encoded = secret.raise_for_status().json()["data"][reference["key"]]
                env[variable["name"]] = base64.b64decode(encoded).decode()
        return env

    def _wait(self, done: Callable[[float], bool]) -> None:
        began = time.monotonic()
        while not done(time.monotonic() - began) and not self._closed.wait(0.1):
            pass

    def _report(self, pod: Pod, phase: str, state: dict[str, Any]) -> None:
        container = {key: pod.container[key] for key in ("name", "image")}
        container |= {"imageID": "", "ready": phase == "Running", "restartCount": 0, "state": state}
        status = {"status": {"phase": phase, "containerStatuses": [container]}}
        merge = {"Content-Type": "application/merge-patch+json"}
        self._call("PATCH", pod, "/status", json=status, headers=merge)
        pod.phase = phase

    def _call(self, method: str, pod: Pod, subresource: str = "", **options: Any) -> None:
        response = self._api.request(method, f"{PODS}/{pod.name}{subresource}", **options)
        if response.is_error and response.status_code not in (404, 409):  # The pod may have been deleted.
            raise RuntimeError(f"{method} {pod.name}{subresource}: {response.text}")


def _log_server(key_pair: Path, pods: dict[str, Pod]) -> ThreadingHTTPServer:
    """Return a server for ``/containerLogs/NAMESPACE/POD/CONTAINER``, which kube-apiserver calls."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            pod = next((pods[part] for part in self.path.split("/") if part in pods), None)
            if pod is None or pod.process is None:
                self.send_error(404)
                return
            self.send_response(200)
            self.end_headers()
            self.wfile.write(pod.process.log.read_bytes())

        def log_message(self, format: str, *arguments: Any) -> None:
            pass

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(key_pair)
    server = ThreadingHTTPServer((LOOPBACK, 0), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    return server


def _now() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
