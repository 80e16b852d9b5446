"""Run an expense approval on a real Airflow.

After the approval, a Node.js program writes the receipt, once as a stub task and once from a Python task::

    python scripts/demo.py            # Prompts for the answer, or approves if there is no terminal.
    python scripts/demo.py --keep     # Keeps Airflow running until Ctrl-C, and prints the logins.
"""

from __future__ import annotations

import argparse
import json
import secrets
import select
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from dev.demo_stack import DemoStack  # noqa: E402
from dev.node import NODE  # noqa: E402
from dev.rest import StackError  # noqa: E402
from dev.stack import NEWEST, VERSIONS, Stack  # noqa: E402

from airflow_handoff.hitl import PATCH_FIELDS  # noqa: E402
from airflow_handoff.hitl.delivery.links import build_answer_page_url, build_signed_link_url  # noqa: E402 - after the path is set
from airflow_handoff.hitl.delivery.token import LinkClaim, LinkKeys  # noqa: E402
from airflow_handoff.hitl.presentation.markdown import render_text  # noqa: E402
from airflow_handoff.hitl.question import Respondent  # noqa: E402

APPROVE, REJECT = "Approve", "Reject"
#: A new signing key for each run of the demo.
LINK_KEY = secrets.token_hex(32)
#: How the tasks that are not written in Python run.
LANGUAGES = {"receipt": "JavaScript, as a stub task", "copy": "JavaScript, from a Python task"}
MATRIX = Path("docs/language-sdks/compatibility-matrix.md")
MATRIX_ROWS = ("Dimension", "success", "awaiting_input", "xcom-read-write")
POLL_SECONDS = 0.3


@dataclass(frozen=True)
class Outcome:
    """The expected final states of a run and its tasks. ``*`` matches all other tasks."""

    run: str
    tasks: Mapping[str, str]


@dataclass(frozen=True)
class Demo:
    """A demo scenario.

    :param files: The Dag files, relative to the project root.
    :param question: The ID of the approval task.
    :param outcomes: The expected outcome for each answer.
    :param env: Additional environment variables for Airflow.
    """

    files: tuple[str, ...]
    dag_id: str
    question: str
    outcomes: Mapping[str, Outcome]
    env: Mapping[str, str] = field(default_factory=dict)
    conf: Mapping[str, Any] = field(default_factory=dict)


OUTCOMES = {
    APPROVE: Outcome("success", {"submit": "success", "manager_approval": "success", "*": "success"}),
    REJECT: Outcome("failed", {"submit": "success", "manager_approval": "failed", "*": "upstream_failed"}),
}
COORDINATORS = {
    "node": {
        "classpath": "airflow_handoff.coordinators.NodeCoordinator",
        "kwargs": {"bundles_root": [str(ROOT / "example_dags" / "node")], "node_executable": str(NODE)},
    }
}
DEMO = Demo(
    files=("example_dags/expense_receipt.py",),
    dag_id="expense_receipt",
    question="manager_approval",
    outcomes=OUTCOMES,
    env={
        "AIRFLOW__SDK__COORDINATORS": json.dumps(COORDINATORS),
        "AIRFLOW__SDK__QUEUE_TO_COORDINATOR": json.dumps({"node": "node"}),
        "AIRFLOW__HANDOFF__RUNTIMES": json.dumps(COORDINATORS),
    },
)
#: A Python-only scenario for Airflow 3.1 and 3.2, which have no coordinators.
PLAIN_DEMO = Demo(
    files=("example_dags/expense_approval.py",),
    dag_id="expense_approval",
    question="manager_approval",
    outcomes=OUTCOMES,
)


#: Whether Airflow keeps running. If so, a signed link is also printed.
KEEPS = False


class Clock:
    """Prints progress with the elapsed time, and records the duration of each phase."""

    def __init__(self) -> None:
        self.started = time.monotonic()
        self.phases: list[tuple[str, float]] = []

    def log(self, line: str) -> None:
        """Print one progress line."""
        print(f"{time.monotonic() - self.started:6.1f} s  {line}", flush=True)

    @contextmanager
    def phase(self, name: str) -> Iterator[None]:
        """Measure one phase."""
        begun = time.monotonic()
        yield
        self.phases.append((name, time.monotonic() - begun))


class Progress:
    """Prints when a task starts to wait, and when it ends."""

    def __init__(self, stack: Stack, run_id: str, clock: Clock) -> None:
        self.stack, self.run_id, self.clock = stack, run_id, clock
        self.seen: dict[str, str | None] = {}

    def __call__(self) -> dict[str, str | None]:
        """Print the states that changed, and return all states."""
        for instance in self.stack.task_instances(DEMO.dag_id, self.run_id):
            name, state = instance["task_id"], instance["state"]
            if self.seen.get(name) != state and state not in (None, "scheduled", "queued", "running"):
                language = f" ({LANGUAGES[name]})" if name in LANGUAGES else ""
                self.clock.log(f"{name}: {state}{language}")
            self.seen[name] = state
        return self.seen


def run_demo(stack: Stack, clock: Clock) -> bool:
    """Trigger the run, get an answer, and return whether the run finished as expected."""
    with clock.phase("open the request"):
        run_id = stack.trigger(DEMO.dag_id, DEMO.conf, "demo")
        clock.log(f"triggered {DEMO.dag_id}, run {run_id}")
        progress = Progress(stack, run_id, clock)
        stack.until("the question", lambda: _is_waiting(stack, progress), every=POLL_SECONDS)
    (request,) = stack.hitl(DEMO.dag_id, run_id)
    with clock.phase("wait for the answer"):
        print_request(request, clock)
        if sys.stdin.isatty():
            print_ways_to_answer(stack, run_id, request)
        chosen = prompt_for_answer(stack, run_id, clock)
    with clock.phase("finish the run"):
        if chosen is not None:
            user = _choose_respondent(stack, request)
            answer = stack.answer(
                DEMO.dag_id, run_id, DEMO.question, chosen, _get_form_defaults(request), user=user
            )
            if answer.status_code != 200:
                raise StackError(f"The answer was not accepted: {answer.status_code} {answer.text}")
            clock.log(f"{user} answered {chosen}")
        stack.until("the end", lambda: _has_finished(stack, progress), every=POLL_SECONDS)
    return print_report(stack, run_id, clock)


def _is_waiting(stack: Stack, progress: Progress) -> bool:
    states = progress()
    if "failed" in states.values():
        raise StackError(stack.describe(DEMO.dag_id, progress.run_id))
    return states.get(DEMO.question) == stack.suspended_state


def _has_finished(stack: Stack, progress: Progress) -> bool:
    state = stack.run(DEMO.dag_id, progress.run_id)["state"]
    progress()
    return state in ("success", "failed")


def _choose_respondent(stack: Stack, request: Mapping[str, Any]) -> str:
    assigned = [user["id"] for user in request.get("assigned_users") or ()]
    return next((name for name in assigned if name in stack.users), "manager")


def _get_form_defaults(request: Mapping[str, Any]) -> dict[str, Any]:
    """Return the form's default values."""
    fields = request.get("params") or {}
    return {name: field["value"] for name, field in fields.items() if field.get("value") is not None}


def print_request(request: Mapping[str, Any], clock: Clock) -> None:
    """Print the question."""
    clock.log("the run is waiting for approval without using a worker slot\n")
    print(f"  {request['subject']}")
    for line in render_text(request.get("body")).partition("\n\nFiles\n")[0].splitlines():
        print(f"    {line}")
    print(f"  options: {', '.join(request['options'])}")
    for name, value in _get_form_defaults(request).items():
        if name not in PATCH_FIELDS:
            print(f"  form:    {name} = {value!r}")
    print()


def print_ways_to_answer(stack: Stack, run_id: str, request: Mapping[str, Any]) -> None:
    """Print the page's link, and the commands that answer the request."""
    user = _choose_respondent(stack, request)
    page = build_answer_page_url(stack.url, dag_id=DEMO.dag_id, run_id=run_id, task_id=DEMO.question)
    path = f"/api/v2/dags/{DEMO.dag_id}/dagRuns/{run_id}/taskInstances/{DEMO.question}/-1/hitlDetails"
    print(f"  page:    {page}\n           log in as {user}, password {stack.passwords[user]}")
    if KEEPS:
        print(f"  link:    {create_signed_link(stack, run_id, user)}")
        print(f"           signed for {user}, valid for one hour, no login required")
    print("  command:")
    body = json.dumps({"chosen_options": [APPROVE], "params_input": _get_form_defaults(request)})
    token = stack.client(user).headers["Authorization"].split()[1]
    print(f"    export HANDOFF_URL={stack.url} HANDOFF_TOKEN={token}")
    print(f"    .venv-latest/bin/handoff approve {run_id} {DEMO.question}")
    print("  or with curl:")
    headers = "-H \"Authorization: Bearer $HANDOFF_TOKEN\" -H 'Content-Type: application/json'"
    print(f"    curl -X PATCH {headers} -d '{body}' \"$HANDOFF_URL{path}\"\n", flush=True)


def create_signed_link(stack: Stack, run_id: str, user: str) -> str:
    """Create a signed link, as a notifier would."""
    path = f"/handoff/v1/dags/{DEMO.dag_id}/runs/{run_id}/requests/{DEMO.question}"
    seen = stack.client(user).get(path).json()
    claim = LinkClaim(
        ti_id=seen["task_instance"]["id"],
        digest=seen["handoff"]["digest"],
        user=Respondent(id=user, name=user),
        expires_at=datetime.now(UTC) + timedelta(hours=1),
    )
    return build_signed_link_url(stack.url, LinkKeys.parse(LINK_KEY).sign_claim(claim))


def prompt_for_answer(stack: Stack, run_id: str, clock: Clock) -> str | None:
    """Prompt for an answer, or return ``None`` if the request is answered elsewhere first.

    Without a terminal, the answer is Approve.
    """
    if not sys.stdin.isatty():
        clock.log(f"no terminal: answering {APPROVE}")
        return APPROVE
    print(f"  {APPROVE}? [y/n] ", end="", flush=True)
    chosen = None
    while chosen is None:
        stack.check()
        if stack.hitl(DEMO.dag_id, run_id)[0]["response_received"]:
            clock.log("answered elsewhere")
            return None
        chosen = _read_typed_answer()
    return chosen


def _read_typed_answer() -> str | None:
    """Return the answer that was typed within half a second, if any."""
    if not select.select([sys.stdin], [], [], 0.5)[0]:
        return None
    line = sys.stdin.readline()
    if not line:  # the terminal was closed
        raise KeyboardInterrupt
    word = line.strip().lower()
    if word in ("y", "yes"):
        return APPROVE
    if word in ("n", "no"):
        return REJECT
    print("  y or n? ", end="", flush=True)
    return None


def print_report(stack: Stack, run_id: str, clock: Clock) -> bool:
    """Print the task states and the outcome, and return whether they are as expected."""
    instances = stack.task_instances(DEMO.dag_id, run_id)
    answered = stack.hitl(DEMO.dag_id, run_id)[0]
    chosen = (answered.get("chosen_options") or ["nothing"])[0]
    expected = DEMO.outcomes.get(chosen, Outcome("answered", {}))
    state = stack.run(DEMO.dag_id, run_id)["state"]
    width = max(len(i["task_id"]) for i in instances)
    print(f"\n  {'task':<{width}}  {'state':<10}  seconds")
    good = state == expected.run
    for instance in sorted(instances, key=lambda i: i["start_date"] or i["end_date"] or ""):
        name = instance["task_id"]
        want = expected.tasks.get(name, expected.tasks.get("*"))
        as_expected = instance["state"] == want
        good = good and as_expected
        note = "" if as_expected else f"  expected {want}"
        print(f"  {name:<{width}}  {instance['state'] or '-':<10}  {instance['duration'] or 0:7.1f}{note}")
    by = (answered.get("responded_by_user") or {}).get("name", "nobody")
    print(f"\n  {by} chose {chosen}; Dag run state: {state}")
    if not good:
        print(f"\nUnexpected result:\n{stack.describe(DEMO.dag_id, run_id)}", file=sys.stderr)
    return good


def print_matrix_excerpt() -> None:
    """Print a few rows of the SDK compatibility matrix."""
    print(f"\nWhat each SDK supports, from its capability manifest (see {MATRIX}):\n")
    text = (ROOT / MATRIX).read_text(encoding="utf-8")
    table = text.partition("<!-- handoff:begin matrix -->")[2].partition("<!-- handoff:end -->")[0]
    for line in table.splitlines():
        name, *cells = (cell.strip(" `") for cell in line.strip("|").split("|"))
        if name in MATRIX_ROWS:
            print(f"  {name:<17}{''.join(f'{cell:<13}' for cell in cells[1:])}".rstrip())
    print("\n  ✓ verified by the conformance suite   ✗ failing   ? claimed   — not supported", flush=True)


def keep_running(stack: Stack) -> None:
    """Keep Airflow running until Ctrl-C."""
    print(f"\nAirflow is running at {stack.url}")
    for name, role in stack.users.items():
        print(f"  {name:<10} {role:<8} password {stack.passwords[name]}")
    print("Press Ctrl-C to stop.", flush=True)
    while True:
        stack.check()
        time.sleep(1)


def main() -> int:
    """Run the demo and return the exit code."""
    global DEMO, KEEPS
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--keep", action="store_true", help="keep Airflow running until Ctrl-C")
    parser.add_argument("--version", default=NEWEST, choices=VERSIONS, help="the Airflow version")
    options = parser.parse_args()
    # Include SIGINT, because a shell ignores it for background jobs.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    if options.version in ("3.1", "3.2"):
        DEMO = PLAIN_DEMO
    elif not NODE.exists():
        print("The demo requires Node.js. Run `make venv` to install it.", file=sys.stderr)
        return 1
    KEEPS = options.keep
    clock = Clock()
    folder = Path(tempfile.mkdtemp(prefix="handoff-demo-"))
    try:
        for name in DEMO.files:
            shutil.copy(ROOT / name, folder)
        begun = time.monotonic()
        env = {**DEMO.env, "AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY}
        users = {"admin": "admin", "manager": "user", "accounting": "user"}
        with DemoStack(options.version, folder, users=users, env=env, verbose=clock.log) as stack:
            clock.phases.append(("start Airflow", time.monotonic() - begun))
            clock.log(f"Airflow {options.version} is up at {stack.url}: {', '.join(stack.component_names)}")
            good = run_demo(stack, clock)
            if options.keep:
                print_matrix_excerpt()
                keep_running(stack)
    except KeyboardInterrupt:
        print("\nStopped all processes.", flush=True)
        return 130
    except StackError as error:
        print(f"\nThe demo failed: {error}", file=sys.stderr)
        return 1
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    print("  " + ", ".join(f"{name} {seconds:.0f} s" for name, seconds in clock.phases))
    if good:
        print_matrix_excerpt()
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())
