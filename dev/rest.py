"""A client for Airflow's REST API, for use in tests."""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import httpx

RUN_FINISHED = frozenset({"success", "failed"})
TASK_FINISHED = frozenset({"success", "failed", "skipped", "upstream_failed", "removed"})
#: The states of a task that is making progress.
TASK_MOVING = frozenset({"scheduled", "queued", "running", "restarting", "up_for_retry", "up_for_reschedule"})
TASK_UNDER_WAY = TASK_MOVING | {"deferred", "awaiting_input"}

TaskKey = str | tuple[str, int]
Expected = Mapping[TaskKey, str | Iterable[str | None] | None]


class StackError(AssertionError):
    """Airflow did not reach the expected state. The message includes task states and recent logs."""


class AirflowApi:
    """REST operations on a running Airflow. ``Stack`` adds process management.

    :param one_answer_at_a_time: serialise answers, for SQLite.
    """

    url: str
    passwords: dict[str, str]
    tails: Callable[[], str]
    until: Callable[..., Any]

    def __init__(self, *, one_answer_at_a_time: bool) -> None:
        self._one_answer_at_a_time = one_answer_at_a_time
        self._clients: dict[str, httpx.Client] = {}
        self._answering = threading.Lock()

    def close_clients(self) -> None:
        """Close all HTTP clients."""
        for client in self._clients.values():
            client.close()
        self._clients.clear()

    def client(self, user: str = "admin") -> httpx.Client:
        """Return an HTTP client that is logged in as the user."""
        if user not in self._clients:
            named = {"username": user, "password": self.passwords[user]}
            for _ in range(3):
                login = httpx.post(f"{self.url}/auth/token", json=named, timeout=30, trust_env=False)
                # FAB reports transient database errors as invalid credentials.
                if login.status_code != 401:
                    break
            if login.status_code != 201:
                raise StackError(f"{user} cannot log in: {login.status_code} {login.text}")
            self._clients[user] = httpx.Client(
                base_url=self.url,
                headers={"Authorization": f"Bearer {login.json()['access_token']}"},
                timeout=120,
                trust_env=False,
            )
        return self._clients[user]

    def get(self, path: str, **params: Any) -> Any:
        """GET ``/api/v2/<path>`` as the admin and return the JSON, or raise unless the status is 200."""
        answer = self.client().get(f"/api/v2/{path}", params=params)
        if answer.status_code != 200:
            raise StackError(f"GET {path}: {_describe(answer)}\n{self.read_log_tails()}")
        return answer.json()

    def wait_dag(self, dag_id: str, *, timeout: float = 120.0) -> None:
        """Wait until the Dag is parsed, or raise if its file has an import error."""

        def concerns_dag(error: Mapping[str, Any]) -> bool:
            """Some errors name a file relative to its bundle."""
            files = [folder / error["filename"] for folder in self.dags_folders]
            return any(dag_id in file.read_text(errors="replace") for file in files if file.is_file())

        def is_parsed() -> bool:
            if self.client().get(f"/api/v2/dags/{dag_id}").status_code == 200:
                return True
            named = [e for e in self.get("importErrors")["import_errors"] if concerns_dag(e)]
            if named:
                raise StackError("\n".join(f"{e['filename']}: {e['stack_trace']}" for e in named))
            return False

        self.until(f"the Dag {dag_id}", is_parsed, timeout=timeout)

    def trigger(self, dag_id: str, conf: Mapping[str, Any] | None = None, run_id: str | None = None) -> str:
        """Trigger a run and return its id; waits until the Dag is known."""
        self.wait_dag(dag_id)
        body: dict[str, Any] = {"logical_date": None, "conf": dict(conf or {})}
        if run_id is not None:
            body["dag_run_id"] = run_id
        answer = self._post_with_retry(f"/api/v2/dags/{dag_id}/dagRuns", body)
        if answer.status_code == 409 and run_id is not None:
            return run_id  # An earlier attempt succeeded after it timed out.
        if answer.status_code != 200:
            raise StackError(f"cannot trigger {dag_id}: {_describe(answer)}")
        return str(answer.json()["dag_run_id"])

    def pause_all(self, dag_ids: Collection[str]) -> None:
        """Pause all Dags until :meth:`unpause_all` is called.

        :param dag_ids: Dags to wait for first. Import errors are left for their tests to report.
        """
        for dag_id in sorted(dag_ids):
            with contextlib.suppress(StackError):
                self.wait_dag(dag_id)
        self._set_paused(True)

    def unpause_all(self) -> None:
        """Unpause all Dags."""
        self._set_paused(False)

    def _set_paused(self, paused: bool) -> None:
        # Airflow's pages are unordered, so repeatedly select the Dags that still need to change.
        left = {"dag_id_pattern": "~", "limit": 100, "paused": not paused}
        while True:
            answer = self.client().patch("/api/v2/dags", params=left, json={"is_paused": paused})
            if answer.status_code != 200:
                raise StackError(f"cannot pause or unpause Dags: {_describe(answer)}")
            if not answer.json()["dags"]:
                return

    def _post_with_retry(self, path: str, body: Mapping[str, Any]) -> httpx.Response:
        """POST and retry on a timeout, because SQLite can block writers for a long time."""
        for last in (False, False, True):
            try:
                return self.client().post(path, json=body)
            except httpx.TimeoutException:
                if last or "dag_run_id" not in body:
                    raise
        raise AssertionError("not reached")

    def run(self, dag_id: str, run_id: str) -> dict[str, Any]:
        """Return the Dag run."""
        return self.get(f"dags/{dag_id}/dagRuns/{run_id}")  # type: ignore[no-any-return]

    def has_ended(self, dag_id: str, run_id: str, instances: Iterable[Mapping[str, Any]]) -> bool:
        """Return whether a run has finished, skipping the API call if a task is still active.

        :param instances: The run's current task instances.
        """
        if any(instance["state"] in TASK_UNDER_WAY for instance in instances):
            return False
        return self.run(dag_id, run_id)["state"] in RUN_FINISHED

    def task_instances(self, dag_id: str, run_id: str) -> list[dict[str, Any]]:
        """Return all task instances of a run."""
        found: list[dict[str, Any]] = []
        while True:
            page = self.get(f"dags/{dag_id}/dagRuns/{run_id}/taskInstances", limit=100, offset=len(found))
            found += page["task_instances"]
            if len(found) >= page["total_entries"] or not page["task_instances"]:
                return found

    def task_instance(self, dag_id: str, run_id: str, task_id: str, map_index: int = -1) -> dict[str, Any]:
        """Return one task instance."""
        for instance in self.task_instances(dag_id, run_id):
            if (instance["task_id"], instance["map_index"]) == (task_id, map_index):
                return instance
        raise StackError(f"{dag_id} {run_id} has no {task_id}[{map_index}]")

    def states(self, dag_id: str, run_id: str) -> dict[TaskKey, str | None]:
        """Return the state of each task: by name, mapped ones by name and index."""
        return {
            t["task_id"] if t["map_index"] == -1 else (t["task_id"], t["map_index"]): t["state"]
            for t in self.task_instances(dag_id, run_id)
        }

    def hitl(self, dag_id: str, run_id: str, **params: Any) -> list[dict[str, Any]]:
        """Return the requests of a run, answered or not, as Airflow's own API shows them."""
        found: list[dict[str, Any]] = []
        path = f"dags/{dag_id}/dagRuns/{run_id}/hitlDetails"
        while True:
            page = self.get(path, limit=100, offset=len(found), **params)
            found += page["hitl_details"]
            if len(found) >= page["total_entries"] or not page["hitl_details"]:
                return found

    def answer(
        self,
        dag_id: str,
        run_id: str,
        task_id: str,
        options: str | Sequence[str],
        params: Mapping[str, Any] | None = None,
        map_index: int = -1,
        user: str = "admin",
    ) -> httpx.Response:
        """Answer a request through Airflow's API and return the response, even if it is an error.

        On SQLite, answers are sent one at a time.
        """
        chosen = [options] if isinstance(options, str) else list(options)
        path = f"/api/v2/dags/{dag_id}/dagRuns/{run_id}/taskInstances/{task_id}/{map_index}/hitlDetails"
        body = {"chosen_options": chosen, "params_input": dict(params or {})}
        if not self._one_answer_at_a_time:
            return self.client(user).patch(path, json=body)
        with self._answering:
            return self.client(user).patch(path, json=body)

    def retry_while_delayed(self, send: Callable[[], httpx.Response], timeout: float = 420) -> httpx.Response:
        """Send an answer again after each 425, as Handoff's clients do. The server waits in between."""

        def send_once() -> httpx.Response | None:
            response = send()
            return None if response.status_code == 425 else response

        return self.until("the answer to be saved or refused", send_once, timeout=timeout)

    def clear(
        self, dag_id: str, run_id: str, task_ids: Sequence[str | tuple[str, int]], **options: Any
    ) -> None:
        """Clear tasks, as the Airflow UI does.

        If all tasks have finished, wait for the run to finish first. Otherwise, the scheduler could finish
        the run after the clear, and the tasks would never restart.
        """
        if {task["state"] for task in self.task_instances(dag_id, run_id)} <= TASK_FINISHED:
            self.until("the run to end", lambda: self.run(dag_id, run_id)["state"] in RUN_FINISHED)
        body = {
            "dry_run": False,
            "only_failed": False,
            "reset_dag_runs": True,
            "dag_run_id": run_id,
            "task_ids": [list(task) if isinstance(task, tuple) else task for task in task_ids],
            **options,
        }
        answer = self.client().post(f"/api/v2/dags/{dag_id}/clearTaskInstances", json=body)
        if answer.status_code != 200:
            raise StackError(f"cannot clear {task_ids}: {_describe(answer)}")

    def task_log(
        self, dag_id: str, run_id: str, task_id: str, try_number: int = 1, map_index: int = -1
    ) -> str:
        """Return a task log as text: one line for each record, ``level event key=value ...``."""
        answer = self.client().get(
            f"/api/v2/dags/{dag_id}/dagRuns/{run_id}/taskInstances/{task_id}/logs/{try_number}",
            params={"map_index": map_index, "full_content": True},
            headers={"Accept": "application/json"},
        )
        if answer.status_code != 200:
            return f"(no log: {answer.status_code} {answer.text[:500]})"
        content = answer.json()["content"]
        return (
            "\n".join(_log_line(record) for record in content) if isinstance(content, list) else str(content)
        )

    def xcom(
        self, dag_id: str, run_id: str, task_id: str, key: str = "return_value", map_index: int = -1
    ) -> Any:
        """Return an XCom value, or ``None`` if it does not exist."""
        answer = self.client().get(
            f"/api/v2/dags/{dag_id}/dagRuns/{run_id}/taskInstances/{task_id}/xcomEntries/{key}",
            params={"map_index": map_index},
        )
        if answer.status_code == 404:
            return None
        if answer.status_code != 200:
            raise StackError(f"cannot read XCom {key} of {task_id}: {_describe(answer)}")
        value = answer.json()["value"]
        # The API returns the stored value, which is JSON or a reference from the XCom backend.
        with contextlib.suppress(ValueError):
            value = json.loads(value) if isinstance(value, str) else value
        if isinstance(value, str) and value.startswith("file://"):
            return json.loads(Path(urlsplit(value).path).read_text())
        return value


def _describe(answer: httpx.Response) -> str:
    return f"{answer.status_code} {answer.text[:2000]}"


def _log_line(record: Any) -> str:
    if not isinstance(record, dict):
        return str(record)
    rest = {k: v for k, v in record.items() if k not in ("event", "level", "timestamp") and v is not None}
    fields = " ".join(f"{key}={value}" for key, value in rest.items())
    return f"{record.get('level') or ''} {record.get('event')} {fields}".strip()
