"""Use an Airflow without touching Handoff, and record everything that a user or operator could see."""

from __future__ import annotations

import contextlib
import json
import re
import sqlite3
from collections.abc import Iterator
from typing import Any

import psutil
from dev.rest import RUN_FINISHED
from dev.stack import Stack

RUN = "first"
#: The Dags to run. None of them contacts another host.
DAGS = ("example_hitl_operator", "example_xcom", "lookalikes")
#: The answers to the standard provider's example, in order.
ANSWERS = {
    "wait_for_input": (["OK"], {"information": "none"}),
    "wait_for_option": (["option 1"], {}),
    "wait_for_multiple_options": (["option 4", "option 5"], {}),
    "valid_input_and_options": (["Approve"], {}),
    "choose_a_branch_to_run": (["task_2"], {}),
}
_PATH_PARAMETERS = {
    "dag_id": "lookalikes",
    "dag_run_id": RUN,
    "run_id": RUN,
    "task_id": "asked_twice",
    "map_index": -1,
    "pool_name": "default_pool",
    "version_number": 1,
}
#: Endpoints that stream, report heartbeats, or list what is compared in full elsewhere.
_NOT_READ = re.compile(r"/(wait|eventLogs|jobs|monitor/health|auth/.*|dags|assets|dagTags|dagWarnings)$")
_UI_PATHS = ("/ui/config", "/ui/auth/menus")
#: Values that differ between any two deployments.
_VOLATILE_KEY = re.compile(
    r"duration|^pid$|^(id|asset_id|alias_id|file_token|dag_hash|trigger|triggerer_job)$"
)
_VOLATILE_TEXT = (
    (r"unusual_prefix_[0-9a-f]+", "unusual_prefix"),
    (r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d[\d.,]*(Z|[+-]\d\d:?\d\d)?", "TIME"),
    (r"[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}", "UUID"),
    (r"/[^\s\"']*/site-packages/", ""),
    (r"0x[0-9a-f]+", "ADDRESS"),
    (r"\x1b\[[\d;]*m", ""),
)
_SERIOUS = ("warning", "error", "critical")


def observe(stack: Stack) -> set[str]:
    """Return one line for each fact, without the values that differ between any two deployments."""
    lines = [*_use(stack), *_read(stack), *_backfill(stack), *_stored(stack)]
    for name in stack.pids:
        stack.stop(name)
    text = "\n".join([*lines, *_logged(stack)]).replace(str(stack.home), "HOME").replace(stack.url, "URL")
    text = text.replace(str(stack.venv), "VENV")
    for pattern, placeholder in _VOLATILE_TEXT:
        text = re.sub(pattern, placeholder, text)
    return set(text.split("\n"))


def _use(stack: Stack) -> Iterator[str]:
    def call(label: str, method: str, path: str, **request: Any) -> Iterator[str]:
        # The headers of the Airflow UI, for which Handoff changes some responses.
        headers = {"referer": f"{stack.url}/dags", "sec-fetch-site": "same-origin"}
        response = stack.client("alice").request(method, path, headers=headers, **request)
        yield from _response(f"{label} {method} {path}", response)

    stack.until("all Dag files to be parsed", lambda: _is_parsed(stack), timeout=600)
    # The trigger of a cleared attempt fails, and on SQLite it can take the next attempt with it.
    if has_triggerer := "triggerer" in stack.component_names:
        stack.stop("triggerer")
    for dag_id in DAGS:
        body = {"dag_run_id": RUN, "logical_date": None, "conf": {"amount": 7}}
        yield from call("trigger", "POST", f"/api/v2/dags/{dag_id}/dagRuns", json=body)
    for dag_id in DAGS:
        stack.client().patch(f"/api/v2/dags/{dag_id}", json={"is_paused": False}).raise_for_status()

    tasks = f"/api/v2/dags/lookalikes/dagRuns/{RUN}/taskInstances"
    request = f"{tasks}/asked_twice/-1/hitlDetails"
    ended = {"same_xcom_keys": ("success", "failed"), "ticket": "failed"}
    stack.wait_tasks("lookalikes", RUN, {"asked_twice": stack.suspended_state, **ended})
    _wait_for_log(stack, "lookalikes", "ticket")
    # On SQLite, Airflow's API server can deadlock if it writes an audit log entry while a task is running.
    stack.until("example_xcom to finish", lambda: _has_finished(stack, "example_xcom"))
    for task_id in list(ANSWERS)[:3]:
        _wait_for_exit(stack, DAGS[0], task_id)
    yield from call("marked", "PATCH", f"{tasks}/ticket", json={"new_state": "success"})
    yield from call("pending", "GET", request)
    yield from call("invalid", "PATCH", request, json={"chosen_options": []})
    yield from _response("unassigned", stack.answer("lookalikes", RUN, "asked_twice", "Yes", user="bob"))
    _wait_for_exit(stack, "lookalikes", "asked_twice")
    stack.clear("lookalikes", RUN, ["asked_twice"])
    _wait_for_exit(stack, "lookalikes", "asked_twice", try_number=2)
    if has_triggerer:
        stack.start("triggerer")
    stack.wait_tasks(DAGS[0], RUN, {"wait_for_default_option": "success"})

    for task_id, (options, values) in ANSWERS.items():
        _wait_for_exit(stack, DAGS[0], task_id)
        yield from _response(f"answer {task_id}", stack.answer(DAGS[0], RUN, task_id, options, values))
        stack.wait_tasks(DAGS[0], RUN, {task_id: "success"})
    stack.wait_run(DAGS[0], RUN)
    yield from call("cleared", "GET", request)
    for label in ("valid", "repeated"):
        yield from call(label, "PATCH", request, json={"chosen_options": ["No"]})
    for dag_id in DAGS:
        yield f"run {dag_id}: {stack.wait_run(dag_id, RUN)}"
        yield from (f"task {dag_id}.{key}: {state}" for key, state in stack.states(dag_id, RUN).items())
    yield f"XComs that were read back: {stack.xcom('lookalikes', RUN, 'same_xcom_keys')}"


def _backfill(stack: Stack) -> Iterator[str]:
    """Create three runs, each in a savepoint. The scheduler would change them while they are compared."""
    # On SQLite, a savepoint also fails at once if another component writes.
    for name in set(stack.pids) - {"api-server"}:
        stack.stop(name)
    body = {"dag_id": "daily", "from_date": "2025-03-01T00:00:00Z", "to_date": "2025-03-03T00:00:00Z"}
    response = stack.client().post("/api/v2/backfills", json=body)
    yield from _response("backfill", response)
    runs = stack.get("dags/daily/dagRuns")
    assert runs["total_entries"] == 3, f"{stack.venv}: {response.text}\n{stack.read_log_tails()}"
    yield from _flattened("backfilled runs ", runs)


def _read(stack: Stack) -> Iterator[str]:
    """Call each endpoint that returns the state of the deployment."""
    paths = stack.client().get("/openapi.json").json()["paths"]
    yield from (f"endpoint {method} {path}" for path, methods in paths.items() for method in methods)
    for path in (*(path for path, methods in paths.items() if "get" in methods), *_UI_PATHS):
        if set(re.findall(r"{(\w+)}", path)) <= set(_PATH_PARAMETERS) and not _NOT_READ.search(path):
            yield from _response(f"GET {path}", stack.client().get(path.format(**_PATH_PARAMETERS)))


def _is_parsed(stack: Stack) -> bool:
    """Return whether the Dag processor has stored a result for every file that it has found."""
    log = (stack.home / "dag-processor.log").read_text(errors="replace")
    found = sum(
        map(int, dict(map(reversed, re.findall(r"Found (\d+) files for bundle (\S+)", log))).values())
    )
    started = list((stack.home / "logs" / "dag_processor").glob("2*/**/*.log"))
    return 0 < found <= len(started) and not psutil.Process(stack.pids["dag-processor"]).children()


def _has_finished(stack: Stack, dag_id: str) -> bool:
    return all(run["state"] in RUN_FINISHED for run in stack.get(f"dags/{dag_id}/dagRuns")["dag_runs"])


def _wait_for_exit(stack: Stack, dag_id: str, task_id: str, try_number: int = 1) -> None:
    """Wait until the scheduler knows that a task is suspended. Before 3.4, an earlier answer can fail it."""
    _wait_for_log(stack, dag_id, task_id, try_number)
    stack.wait_tasks(dag_id, RUN, {task_id: stack.suspended_state})


def _wait_for_log(stack: Stack, dag_id: str, task_id: str, try_number: int = 1) -> None:
    """Wait until the scheduler has handled the exit of a task's process."""
    finished = re.compile(
        f"TaskInstance Finished: dag_id={dag_id}, task_id={task_id},.* try_number={try_number},"
    )
    log = stack.home / "scheduler.log"
    stack.until(f"{task_id} to exit", lambda: finished.search(log.read_text(errors="replace")))


def _response(label: str, response: Any) -> Iterator[str]:
    headers = sorted(set(response.headers) - {"content-length", "content-encoding", "vary"})
    yield f"response {label}: {response.status_code} {headers}"
    with contextlib.suppress(ValueError):
        yield from _flattened(f"response {label} ", response.json())


def _flattened(path: str, value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        for key, item in value.items():
            if not _VOLATILE_KEY.search(key):
                yield from _flattened(f"{path}.{key}", item)
    elif isinstance(value, list):
        for item in value:
            inner = item.get("__var", item) if isinstance(item, dict) else None
            names = (
                [inner.get(key) for key in ("task_id", "name", "package_name")] if type(inner) is dict else []
            )
            yield from _flattened(f"{path}[{next(filter(None, names), '')}]", item)
    else:
        is_timestamp = isinstance(value, float) and value > 1e9
        yield f"{path} = {'TIME' if is_timestamp else json.dumps(value)}"


def _stored(stack: Stack) -> Iterator[str]:
    with contextlib.closing(sqlite3.connect(stack.home / "airflow.db", timeout=120)) as database:
        for dag_id, data in database.execute("SELECT dag_id, data FROM serialized_dag"):
            yield from _flattened(f"Dag {dag_id} ", json.loads(data))
        for label, query in {
            "import error": "SELECT filename, stacktrace FROM import_error",
            # Which of two example assets with the same URI gets a warning depends on the order of parsing.
            "Dag warning": "SELECT dag_id, message FROM dag_warning WHERE warning_type != 'asset conflict'",
            "Dag bundle": "SELECT name FROM dag_bundle",
            "table": "SELECT name FROM sqlite_master WHERE type = 'table'",
            "Variable": "SELECT key FROM variable",
            "audit log": "SELECT event, dag_id, task_id, owner, owner_display_name, extra, count(*) FROM log "
            "WHERE event NOT LIKE 'cli_%' GROUP BY 1, 2, 3, 4, 5, 6",
        }.items():
            yield from (f"{label} {row}" for row in database.execute(query))


def _logged(stack: Stack) -> Iterator[str]:
    """Yield the warnings and errors of the components, the tasks and the parsed files."""
    for file in stack.home.rglob("*.log"):
        source = file.stem if file.parent == stack.home else "task" if "attempt" in file.name else "parser"
        for line in file.read_text(errors="replace").splitlines():
            try:
                record = json.loads(line)
                message = record["event"] if record["level"] in _SERIOUS else None
            except (ValueError, KeyError, TypeError):
                serious = re.search(rf"(?i)\[({'|'.join(_SERIOUS)}) *\]|Warning: |^[\w.]+Error\b", line)
                # Omit the fields after the message, which include process IDs and stack frames.
                message = serious and re.split(r" \w+=", line[serious.start() :])[0]
            if message:
                yield f"log {source}: {_generalized(str(message))}"


def _generalized(message: str) -> str:
    """Remove folders and numbers."""
    return " ".join(re.sub(r"\d+", "N", re.sub(r"/[^\s\"']+/", "", message)).split())
