"""Airflow deployments with KubernetesExecutor or EdgeExecutor.

Run ``make executors`` first. To start one until Ctrl+C::

    .venv-latest/bin/python -m dev.executors kubernetes DAGS_FOLDER --start-delay 40
"""

from __future__ import annotations

import argparse
import getpass
import json
import signal
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from dev.control_plane import LOOPBACK, NAMESPACE, run_control_plane
from dev.kubelet import Delays, Kubelet
from dev.processes import MARK, Component
from dev.rest import StackError
from dev.stack import NEWEST, ROOT, Stack

#: Prefixes of the settings that workers do not get.
_SERVER_ONLY = tuple(
    f"AIRFLOW__{prefix}"
    for prefix in (
        "DATABASE__",
        "API_AUTH__",
        "API__SECRET_KEY",
        "CORE__FERNET_KEY",
        "CORE__SIMPLE_AUTH_MANAGER_",
        "HANDOFF__SECRET_KEY",
        "HANDOFF__SLACK_SIGNING_SECRET",
        "KUBERNETES_EXECUTOR__",
        "CORE__MIGHT_CONTAIN_DAG_CALLABLE",  # Its module is in the servers' home.
    )
)


class _RemoteStack(Stack):
    """A :class:`Stack` on PostgreSQL whose workers have neither its home nor its secrets.

    :param worker_env: Additional variables for workers, such as the signing key.
    """

    def __init__(
        self, version: str, dags_folder: Any, *, worker_env: Mapping[str, str] | None = None, **options: Any
    ) -> None:
        super().__init__(version, dags_folder, database="postgresql", **options)
        self.venv = ROOT / f".venv-{version}-executors"
        self._worker_env = dict(worker_env or {})

    def _build_environment(self) -> dict[str, str]:
        if not self.venv.exists():
            raise StackError(f"{self.venv} does not exist: run `make executors`")
        env = {
            name: value for name, value in super()._build_environment().items() if not name.startswith("KUBE")
        }
        # Airflow asks a task's host for its log.
        return {**env, "AIRFLOW__LOGGING__WORKER_LOG_SERVER_PORT": str(self._reserve_port())}

    def _build_worker_environment(self, env: Mapping[str, str]) -> dict[str, str]:
        names = [name for name in env if name.startswith("AIRFLOW__") or name in self._extra]
        return {
            **{name: env[name] for name in names if not name.startswith(_SERVER_ONLY)},
            **self._worker_env,
        }


class KubernetesStack(_RemoteStack):
    """KubernetesExecutor with a real Kubernetes API. ``kubelet`` runs the pods, which share the log folder.

    :param start_delay: The default number of seconds that a pod takes to start.
    """

    def __init__(self, version: str, dags_folder: Any, *, start_delay: float = 0.0, **options: Any) -> None:
        super().__init__(version, dags_folder, executor="KubernetesExecutor", **options)
        self._delays = Delays(start=start_delay)

    def _build_environment(self) -> dict[str, str]:
        env = super()._build_environment()
        self.cluster = self._services.enter_context(run_control_plane(self.home / "kubernetes"))
        kubelet = Kubelet(self.cluster, self.home / "pods", env["PATH"], self._delays)
        self.kubelet = self._services.enter_context(kubelet)
        settings = {
            "IN_CLUSTER": "False",
            "CONFIG_FILE": str(self.cluster.kubeconfig),
            "NAMESPACE": NAMESPACE,
            "POD_TEMPLATE_FILE": str(self._write_pod_template(env)),
            "WORKER_CONTAINER_REPOSITORY": "airflow",
            "WORKER_CONTAINER_TAG": self.version,
        }
        env |= {f"AIRFLOW__KUBERNETES_EXECUTOR__{name}": value for name, value in settings.items()}
        return {**env, "KUBECONFIG": str(self.cluster.kubeconfig)}

    def _write_pod_template(self, env: Mapping[str, str]) -> Path:
        modules = self.home / "image"
        modules.mkdir()
        (modules / "pod_hostname.py").write_text(f"def get():\n    return {LOOPBACK!r}\n")
        variables = self._build_worker_environment(env)
        variables["PYTHONPATH"] = ":".join(filter(None, (str(modules), variables.get("PYTHONPATH"))))
        variables["AIRFLOW__CORE__HOSTNAME_CALLABLE"] = "pod_hostname.get"
        variables["AIRFLOW__CORE__EXECUTOR"] = "LocalExecutor"  # No pod needs a Kubernetes client.
        container = {"name": "base", "env": [{"name": k, "value": v} for k, v in variables.items()]}
        spec = {"restartPolicy": "Never", "containers": [container]}
        template = self.home / "pod-template.json"
        template.write_text(json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {}, "spec": spec}))
        return template

    def check(self) -> None:
        """Raise if a component has died or the kubelet has failed."""
        super().check()
        if self.kubelet.errors:
            raise StackError("the kubelet failed") from self.kubelet.errors[0]


class EdgeStack(_RemoteStack):
    """EdgeExecutor with one worker, which needs the JWT secret to call the Edge API."""

    def __init__(self, version: str, dags_folder: Any, **options: Any) -> None:
        super().__init__(
            version, dags_folder, executor="airflow.providers.edge3.executors.EdgeExecutor", **options
        )

    @property
    def component_names(self) -> tuple[str, ...]:
        """The components, ending with the worker."""
        return (*super().component_names, "edge-worker")

    def _build_environment(self) -> dict[str, str]:
        api_url = f"{self.url}/edge_worker/v1/rpcapi"
        return {
            **super()._build_environment(),
            "AIRFLOW__EDGE__API_ENABLED": "True",
            "AIRFLOW__EDGE__API_URL": api_url,
        }

    def start(self, name: str) -> None:
        """Start one component. The worker starts only after the others are healthy."""
        if name != "edge-worker":
            super().start(name)
            return
        self.wait_healthy()
        home = self.home / name
        (home / "tmp").mkdir(parents=True, exist_ok=True)
        env = {
            **self._build_worker_environment(self.env),
            **{key: self.env[key] for key in ("PATH", MARK, "AIRFLOW__API_AUTH__JWT_SECRET")},
            **dict.fromkeys(("HOME", "AIRFLOW_HOME"), str(home)),
            "TMPDIR": str(home / "tmp"),
            "USER": getpass.getuser(),
            "AIRFLOW__LOGGING__BASE_LOG_FOLDER": str(home / "logs"),
        }
        command = [str(self.venv / "bin" / "airflow"), "edge", "worker", "--edge-hostname", LOOPBACK]
        self._components[name] = Component(name, command, env=env, log=self.home / f"{name}.log", cwd=home)


def main() -> None:
    """Run a deployment until it is interrupted."""
    parser = argparse.ArgumentParser(description=main.__doc__)
    parser.add_argument("executor", choices=("kubernetes", "edge"))
    parser.add_argument("dags_folder", type=Path)
    parser.add_argument("--start-delay", type=float, default=0.0, help="seconds until a pod starts")
    setting = {"action": "append", "default": [], "metavar": "NAME=VALUE"}
    parser.add_argument("--env", **setting, help="a variable for all components; workers get no secrets")
    parser.add_argument("--worker-env", **setting, help="a variable for workers")
    given = parser.parse_args()
    options = {
        name: dict(pair.split("=", 1) for pair in getattr(given, name)) for name in ("env", "worker_env")
    }
    stack = (
        EdgeStack(NEWEST, given.dags_folder, **options)
        if given.executor == "edge"
        else KubernetesStack(NEWEST, given.dags_folder, start_delay=given.start_delay, **options)
    )
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt), stack:
        passwords = stack.home / "passwords.json"
        print(f"Airflow: {stack.url}\nLogs: {stack.home}\nPasswords: {passwords}", flush=True)  # noqa: T201
        while True:
            stack.check()
            time.sleep(1)


if __name__ == "__main__":
    main()
