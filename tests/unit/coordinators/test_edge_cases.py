"""Test coordinator edge cases against Airflow's supervisor."""

from __future__ import annotations

import errno
import gc
import json
import os
import signal
import socket
import statistics
import sys
import threading
import time
from typing import Any

import psutil
import pytest

from airflow_handoff._process import Host
from airflow_handoff._supervisor.config import read_newest_schema_version
from airflow_handoff.compat.versions import (
    HAS_COORDINATORS,
    HAS_REPORTED_TIMEOUT,
    HAS_TERMINATION_RECEIPT,
    HAS_WARM_SHUTDOWN,
)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on"),
]

NEWEST = read_newest_schema_version()
LINGER = 'subprocess.Popen(["sleep", "600"]); subprocess.Popen(["sleep", "600"], start_new_session=True)\n'


def below(pid: int) -> list[psutil.Process]:
    """Return the running descendants of a process."""
    try:
        return [p for p in psutil.Process(pid).children(recursive=True) if p.status() != psutil.STATUS_ZOMBIE]
    except psutil.NoSuchProcess:
        return []


@pytest.fixture(autouse=True)
def nobody_is_left() -> Any:
    """Check that the test leaves no child processes."""
    before = {process.pid for process in below(os.getpid())}
    yield
    left = [process for process in below(os.getpid()) if process.pid not in before]
    assert left == []


# -- requests


@pytest.mark.parametrize(
    ("request_", "status"),
    [
        ('ask("NoSuchThing", a=1)', 400),
        ('ask("GetVariable", key=[1])', 422),
        ('ask("SucceedTask", end_date=NOW, state="success", surplus=1)', 422),
        ('ask("TaskState", state="success")', 422),
        ('ask("ResendLoggingFD")', 400),
        ('ask("GetHITLDetailResponse", ti_id=ti["id"])', 400),
        ('ask("SetXCom", key="k", dag_id="d", run_id="r", task_id="t", value=b"raw")', 422),
    ],
)
def test_unknown_request(stage: Any, request_: str, status: int) -> None:
    """The reply is an ErrorResponse with the same ID, and the connection stays usable."""
    stage.api.variables["v"] = "7"
    result = stage.script(f"""
        body, error = {request_}
        said = error or body
        print(said["type"], said["detail"]["status_code"])
        print(ask("GetVariable", key="v")[0]["value"])
        succeed()
    """)
    assert f"ErrorResponse {status}" in result.lines()
    assert "7" in result.lines()
    assert result.state == "success"


@pytest.mark.parametrize(
    "body",
    ["None", "[]", "{'no': 'type'}", "{'type': 7}", "'text'"],
    ids=["nil", "list", "untyped", "int", "str"],
)
def test_unknown_request_without_a_type(stage: Any, body: str) -> None:
    """A body that has no usable type gets its reply, too."""
    result = stage.script(f"""
        comm.sendall(frame([41, {body}])); answer = read()
        print(answer[0], answer[2]["type"], answer[2]["detail"]["status_code"])
        succeed()
    """)
    assert "41 ErrorResponse 400" in result.lines()
    assert result.state == "success"


def test_api_error_is_forwarded(stage: Any) -> None:
    """The program receives the error and can continue."""
    stage.api.refuse["/variables/broken"] = (403, "not yours")
    result = stage.script("""
        print(ask("GetVariable", key="broken"))
        succeed()
    """)
    assert "403" in result.text
    assert result.state == "success"


# -- frames


@pytest.mark.parametrize(
    "bad",
    [
        "struct.pack('>I', 3) + bytes([0xc1] * 3)",
        "frame({'a': 'map'})",
        "frame(['text', None])",
        "struct.pack('>I', 0)",
        "struct.pack('>I', 0xffffffff) + b'x' * 100",
    ],
    ids=["c1", "map", "text-id", "zero", "4-GiB"],
)
@pytest.mark.parametrize("retry", [False, True])
def test_broken_frame(stage: Any, bad: str, retry: bool) -> None:
    """The task ends with the offset and reason logged, using little memory and leaving no processes."""
    stage.api.should_retry = retry
    before = psutil.Process().memory_info().rss
    result = stage.script(LINGER + f'ask("GetVariable", key="v")\ncomm.sendall({bad})\ntime.sleep(600)')
    assert psutil.Process().memory_info().rss - before < 100_000_000
    assert result.state == ("up_for_retry" if retry else "failed")
    (line,) = [line for line in result.lines("error") if "violated" in line]
    assert "at byte " in line
    assert len(result.api.states) == 1


def test_broken_frame_after_the_report(stage: Any) -> None:
    """The reported state is kept, and the log says why the program was stopped."""
    result = stage.script("succeed()\ncomm.sendall(struct.pack('>I', 0))\ntime.sleep(600)")
    assert result.state == "success"
    (line,) = [line for line in result.lines("warning") if "violated" in line]
    assert "at byte " in line


def test_max_frame(stage: Any) -> None:
    """A message above ``max_frame`` ends the task; a reply above it is an error that the program gets."""
    result = stage.script('ask("SetXCom", key="k", value="x" * 5000)', max_frame=4000)
    assert result.state == "failed"
    assert "violated" in result.text
    stage.api.variables["large"] = "x" * 5000
    result = stage.script("say('got', reply=ask('GetVariable', key='large')); succeed()", max_frame=4000)
    assert result.state == "success"
    body, error = next(one for one in result.log if one["event"] == "got")["reply"]
    assert body is None
    assert "4000" in json.dumps(error)


def test_truncated_frame(stage: Any) -> None:
    """A channel that ends inside a frame is a broken frame."""
    result = stage.script("comm.sendall(struct.pack('>I', 100) + b'x'); comm.shutdown(1); time.sleep(600)")
    assert result.state == "failed"
    assert "ended inside a frame" in result.text


# -- logs


def test_bad_log_line(stage: Any) -> None:
    """Every line is in the task log; what is not understood is kept as text."""
    result = stage.script(r"""
        for line in ['{"event":"no level"}', '[1]', '{"event":"list level","level":["info"]}',
                     '{"event":"number time","level":"info","timestamp":12}',
                     '{"event":"bad time","level":"info","timestamp":"yesterday"}',
                     '{"event":"keys","level":"info","msg":1,"target":2,"self":3,"positional_args":[4]}',
                     '{"event":"more keys","level":"info","exc_info":5,"stack_info":6,"event_":7}',
                     '{"event":"args %s %d","level":"info","positional_args":["x"]}',
                     'not json at all', '', '"text"', 'null', '{"level":"info"}',
                     '{"event":{"a":1},"level":"info"}']:
            log(line)
        log(b'\xff\xfe binary')
        succeed()
    """)
    for text in (
        "no level",
        "[1]",
        "list level",
        "number time",
        "bad time",
        "keys",
        "not json at all",
        "binary",
    ):
        assert text in result.text, text
    record = next(one for one in result.log if one["event"] == "keys")
    assert {record[key] for key in record if key.rstrip("_") in ("msg", "target", "self")} == {1, 2, 3}
    assert result.state == "success"


@pytest.mark.parametrize(
    ("level", "shown"),
    [
        ("INFO", "info"),
        ("trace", "debug"),
        ("notset", "debug"),
        ("fatal", "critical"),
        ("WARN", "warning"),
        ("severe", "error"),
    ],
)
def test_log_levels(stage: Any, level: str, shown: str) -> None:
    """Any level is mapped to the nearest that Airflow has, and never dropped."""
    result = stage.script(f"""log(json.dumps({{"event": "at {level}", "level": "{level}"}})); succeed()""")
    assert f"at {level}" in result.lines(shown)


def test_log_levels_of_slf4j(stage: Any) -> None:
    """An SLF4J line on standard error has the level that it names."""
    result = stage.script("""
        print("[main] INFO org.example.Main - started", file=sys.stderr)
        print("plain complaint", file=sys.stderr)
        succeed()
    """)
    assert any("org.example.Main" in line for line in result.lines("info"))
    assert "plain complaint" in result.lines("error")


def test_long_line(stage: Any) -> None:
    """A 50 MB line is quickly truncated and marked. A final line without a newline is kept."""
    started = time.monotonic()
    result = stage.script(
        """
        logs.sendall(b'{"event":"' + b"x" * 50_000_000 + b'","level":"info"}\\n')
        sys.stdout.write("y" * 5_000_000 + "\\n")
        logs.sendall(b'{"event":"the tail","level":"info"}')
        sys.stdout.write("the end"); sys.stdout.flush()
        succeed()
        """,
        max_line=100_000,
    )
    # Rescanning takes minutes.
    assert time.monotonic() - started < 60
    assert "more bytes]" in result.text
    assert "the tail" in result.lines()
    assert "the end" in result.lines()
    assert len(result.text) < 1_000_000


def test_early_log(stage: Any) -> None:
    """What a runtime prints before it connects, or dies, is in the task log, in order."""
    result = stage.script(
        'import sys\nfor n in range(5): print("early", n)\nprint("why", file=sys.stderr)\nsys.exit(9)',
        plain=True,
    )
    assert [line for line in result.lines() if line.startswith("early")] == [f"early {n}" for n in range(5)]
    assert "why" in result.lines("error")
    assert any("ended with exit code 9 before it connected" in line for line in result.lines("error"))
    assert result.state == "failed"


def test_early_log_of_a_connected_runtime(stage: Any) -> None:
    """Records that a runtime buffered come first, in order."""
    result = stage.script('for n in range(100): say(f"record {n}")\nsucceed()')
    found = [line for line in result.lines() if line.startswith("record")]
    assert found == [f"record {n}" for n in range(100)]


def test_exception_key_is_kept(stage: Any) -> None:
    """What an SDK sends under ``exception`` is shown as Airflow shows errors."""
    result = stage.script(
        'say("boom", exception=[{"exc_type": "E"}]); say("text", exception="trace"); succeed()'
    )
    assert next(one for one in result.log if one["event"] == "boom")["error_detail"] == [{"exc_type": "E"}]
    assert "trace" in result.text


# -- child processes


@pytest.mark.parametrize("how", ["timeout", "signal", "clear", "startup", "broken"])
def test_grandchild(stage: Any, how: str) -> None:
    """The whole tree is gone within the grace period, on every path."""
    keywords: dict[str, Any] = {"kill_grace": 1.0}
    body = LINGER + 'say("ready"); time.sleep(600)'
    plain = False
    if how == "timeout":
        keywords["execution_timeout"] = 0.5
    elif how == "signal":
        number = signal.SIGINT if HAS_WARM_SHUTDOWN else signal.SIGTERM
        timer = threading.Timer(1.0, os.kill, [os.getpid(), number])
        timer.start()
    elif how == "clear":
        stage.api.refuse["/heartbeat"] = (410, {"reason": "not_found"})
        stage.impatient()
    elif how == "startup":
        body, plain, keywords["task_startup_timeout"] = f"import subprocess, time\n{body}", True, 0.5
        body = body.replace('say("ready"); ', "")
    else:
        body = LINGER + 'comm.sendall(b"\\0\\0\\0\\0"); time.sleep(600)'
    started = time.monotonic()
    result = stage.script(body, plain=plain, **keywords)
    assert time.monotonic() - started < 40  # a regression would take a minute
    if how == "clear":
        assert "Server indicated the task shouldn't be running anymore" in result.text
        # Newer Airflow versions restart the task once its processes are reported as stopped.
        assert result.state == ("server_terminated" if HAS_TERMINATION_RECEIPT else None)
        assert all(reported["pid"] for reported in stage.api.bodies("/state"))
    else:
        assert result.state == "failed"


def test_grandchild_that_shares_the_output(stage: Any) -> None:
    """A grandchild that holds standard output does not delay the task."""
    started = time.monotonic()
    result = stage.script('subprocess.Popen(["sleep", "600"]); succeed()')
    assert time.monotonic() - started < 30  # a regression would take a minute
    assert result.state == "success"


def test_exit_is_detected_immediately(stage: Any) -> None:
    """Detection does not wait for the next poll in 30 runs."""
    tails = []
    for _ in range(30):
        result = stage.script('succeed(); print("left at", time.monotonic(), flush=True); os._exit(0)')
        ended = time.monotonic()
        left = next(float(line.split()[-1]) for line in result.lines() if line.startswith("left at"))
        tails.append(ended - left)
    # A regression delays a third of the runs by five seconds. Allow outliers on a busy machine.
    assert max(tails) < 4
    assert statistics.median(tails) < 0.5


@pytest.mark.parametrize("retry", [False, True])
def test_silent_success(stage: Any, retry: bool) -> None:
    """Exit 0 without a terminal message is a failure that says so."""
    stage.api.should_retry = retry
    result = stage.script("sys.exit(0)")
    assert result.state == ("up_for_retry" if retry else "failed")
    assert any("ended without reporting a result (exit code 0)" in line for line in result.lines("error"))


@pytest.mark.parametrize(
    ("code", "words"), [("sys.exit(3)", "exit code 3"), ("os.kill(os.getpid(), 9)", "SIGKILL")]
)
def test_exit_without_terminal_message(stage: Any, code: str, words: str) -> None:
    """The task fails, and the log says how the program exited."""
    result = stage.script(code)
    assert result.state == "failed"
    assert words in result.text


# -- states


@pytest.mark.parametrize(("left", "state"), [(True, "up_for_retry"), (False, "failed")])
def test_retries(stage: Any, left: bool, state: str) -> None:
    """RetryTask keeps its reason, and fails the task if no retries are left."""
    stage.api.should_retry = left
    result = stage.script(
        'print(ask("RetryTask", end_date=NOW, state="up_for_retry", retry_reason="boom: no luck"))'
    )
    assert result.state == state
    if left:
        assert result.api.bodies("/state")[0]["retry_reason"] == "boom: no luck"
    else:
        assert "boom: no luck" in result.text
    assert "(None, None)" in result.lines()


@pytest.mark.parametrize(
    "script",
    [
        "os.kill(os.getpid(), 9)",
        'ask("RetryTask", end_date=NOW, state="up_for_retry")',
        'ask("SucceedTask", end_date=NOW, state="success")',
    ],
    ids=["killed", "retry", "success"],
)
def test_an_outage_never_turns_a_retry_into_a_failure(stage: Any, script: str) -> None:
    """The server is back for any other report. Without one, the scheduler starts the retry."""
    stage.api.should_retry = True

    def refuse_unless_failed(method: str, path: str) -> None:
        if path.endswith("/state") and stage.api.states[-1] != "failed":
            raise ConnectionRefusedError

    stage.api.on_call = refuse_unless_failed
    assert set(stage.script(script).api.states) - {"success"} == {"up_for_retry"}


def test_null_lists(stage: Any) -> None:
    """SucceedTask without lists reaches the API server with empty ones."""
    result = stage.script('print(ask("SucceedTask", end_date=NOW, state="success"))')
    assert result.state == "success"
    assert result.api.bodies("/state")[0]["outlet_events"] == []


@pytest.mark.parametrize("state", ["failed", "skipped"])
def test_reported_state_counts_whatever_the_exit_code(stage: Any, state: str) -> None:
    """A skip is not lost when the process ends with an error afterwards."""
    result = stage.script(f'ask("TaskState", state="{state}", end_date=NOW); sys.exit(5)')
    assert result.api.states == [state]
    assert any("exit code 5" in line for line in result.lines("warning"))


@pytest.mark.parametrize(
    ("message", "state"),
    [
        (
            '"RescheduleTask", reschedule_date=NOW, end_date=NOW, state="up_for_reschedule"',
            "up_for_reschedule",
        ),
        (
            '"DeferTask", state="deferred", classpath="x.Y", trigger_kwargs={"a": 1}, '
            'trigger_timeout="PT5S", next_method="go", next_kwargs={"n": [1]}',
            "deferred",
        ),
        (
            '"AwaitInputTask", state="awaiting_input", timeout=None, next_method="go", next_kwargs={"n": 1}',
            "awaiting_input",
        ),
    ],
)
def test_suspension(stage: Any, message: str, state: str) -> None:
    """The task is suspended even if its program keeps running."""
    started = time.monotonic()
    result = stage.script(f"print(ask({message}), flush=True); time.sleep(600)")
    assert result.api.states == [state]
    assert time.monotonic() - started < 60  # the program would sleep for ten minutes
    assert "(None, None)" in result.text
    assert any("after it had reported" in line for line in result.lines("warning"))


def test_request_is_created_before_suspension(stage: Any) -> None:
    """CreateHITLDetailPayload is answered with the question as Airflow stored it."""
    result = stage.script("""
        question = {"ti_id": ti["id"], "subject": "Ship it?", "options": ["yes", "no"]}
        body, error = ask("CreateHITLDetailPayload", **question)
        print(body["type"], body["options"], error)
        ask("AwaitInputTask", state="awaiting_input", next_method="go", next_kwargs={})
    """)
    assert "HITLDetailRequestResult ['yes', 'no'] None" in result.lines()


def test_resume_details_arrive(stage: Any) -> None:
    """A resumed task gets its method and kwargs."""
    stage.api.next_method, stage.api.next_kwargs = "go", {"n": 1, "event": {"chosen_options": ["yes"]}}
    result = stage.script('print(context["next_method"], context["next_kwargs"]); succeed()')
    assert "go {'n': 1, 'event': {'chosen_options': ['yes']}}" in result.lines()


def test_second_report_is_an_error(stage: Any) -> None:
    """Once a task has reported, another report changes nothing."""
    result = stage.script('succeed(); print(ask("TaskState", state="failed", end_date=NOW)[1]["detail"])')
    assert result.api.states == ["success"]
    assert "409" in result.text


def test_rejected_result(stage: Any) -> None:
    """The program gets the error. After one retry, the task fails with the reason."""
    stage.api.refuse["/state"] = (422, {"reason": "nope"})
    result = stage.script('print("reported", succeed()[1]["detail"]["status_code"])')
    assert "reported 422" in result.lines()
    assert any("did not accept the task's result" in line for line in result.lines("error"))


@pytest.mark.skipif(not HAS_TERMINATION_RECEIPT, reason="such a start is refused like any other")
def test_task_that_was_cleared_while_it_was_queued(stage: Any) -> None:
    """The program is stopped, and Airflow is notified that it can restart the task."""
    stage.api.refuse["/run"] = (409, {"reason": "invalid_state", "previous_state": "restarting"})
    result = stage.script("say('ran'); succeed()")
    assert result.api.states == ["server_terminated"]
    assert "ran" not in result.lines()


def test_rejected_start(stage: Any) -> None:
    """If Airflow refuses the start, the task does not run and leaves no process."""
    stage.api.refuse["/run"] = (409, {"reason": "invalid_state", "previous_state": "running"})
    with pytest.raises(Exception, match="already running"):
        stage.script('say("user code"); succeed()')


# -- limits


@pytest.mark.parametrize("retry", [False, True])
def test_deadline(stage: Any, retry: bool) -> None:
    """The process tree is stopped at the timeout, and the task is retried or failed with a logged reason."""
    stage.api.should_retry = retry
    started = time.monotonic()
    result = stage.script(LINGER + "time.sleep(600)", execution_timeout=0.7, kill_grace=0.5)
    assert time.monotonic() - started < 60  # the program would sleep for ten minutes
    assert result.state == ("up_for_retry" if retry else "failed")
    assert any("execution_timeout of 0.7 s" in line for line in result.lines("error"))


def test_deadline_of_the_bundle(stage: Any) -> None:
    """The bundle's timeout overrides the coordinator's."""
    result = stage.script("time.sleep(600)", execution_timeout=300, launch={"execution_timeout": 0.5})
    assert "execution_timeout of 0.5 s" in result.text


@pytest.mark.parametrize("retry", [False, True])
def test_stub_execution_timeout(stage: Any, retry: bool) -> None:
    """The Dag's timeout stops the process tree, and the reason is logged."""
    stage.api.limit = [1.5]
    stage.api.should_retry = retry
    # The bundle's longer timeout does not apply.
    result = stage.script(LINGER + "time.sleep(600)", kill_grace=0.5, launch={"execution_timeout": 300})
    assert result.state == ("up_for_retry" if retry else "failed")
    assert any("execution_timeout of 1.5 s" in line for line in result.lines("error"))


@pytest.mark.parametrize(
    ("limit", "reported"),
    [
        ([None, "outlets", "email"], ["only: outlets, email."]),
        (None, ["not installed"]),
    ],
    ids=["none", "unknown"],
)
def test_unenforced_stub_limits(stage: Any, limit: Any, reported: list[str]) -> None:
    """The program continues, and the log lists unknown or ignored limits."""
    stage.api.limit = limit
    asked = threading.Event()
    request_count = 1 if limit else 2  # Without the plugin, it asks again for the timeout.
    stage.api.on_call = lambda *_: len(stage.api.bodies("_task_details")) == request_count and asked.set()
    flag = stage.folder / "asked"
    threading.Thread(target=lambda: asked.wait(60) and flag.touch()).start()
    result = stage.script(f"while not os.path.exists({str(flag)!r}): time.sleep(0.05)\nsucceed()")
    assert result.state == "success"
    assert [part in line for part, line in zip(reported, result.lines("warning"), strict=True)] == [True]


def test_success_after_deadline_is_ignored(stage: Any) -> None:
    """A success that comes after the limit does not count."""
    result = stage.script(
        "signal.signal(signal.SIGTERM, lambda *_: (succeed(), sys.exit(0)))\ntime.sleep(600)",
        execution_timeout=0.5,
        kill_grace=1,
    )
    assert result.api.states == ["failed"]


def test_slow_start(stage: Any) -> None:
    """The error includes the configured timeout and the program's output."""
    result = stage.script(
        'import time; print("loading classes", flush=True); time.sleep(600)',
        plain=True,
        task_startup_timeout=0.7,
    )
    assert "loading classes" in result.lines("info")
    (line,) = [line for line in result.lines("error") if "did not connect within 0.7 s" in line]
    assert "loading classes" in line
    assert result.state == "failed"


def test_slow_start_within_the_limit(stage: Any) -> None:
    """A slow program succeeds if it connects in time."""
    result = stage.script("import time; time.sleep(1.5)\n" + stage.runtime + "succeed()", plain=True)
    assert result.state == "success"


def test_stray_peer(stage: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """Fifteen unrelated connections per listener are rejected without delaying the start."""
    strangers: list[socket.socket] = []
    launch = Host.launch

    def crowded(host: Host, *arguments: Any, **more: Any) -> None:
        for listener in ("comm", "logs"):
            name, port = host.listeners.get_address(listener).split(":")
            strangers.extend(socket.create_connection((name, int(port))) for _ in range(15))
        launch(host, *arguments, **more)

    stage.script("succeed()")  # warm up imports
    monkeypatch.setattr(Host, "launch", crowded)
    started = time.monotonic()
    result = stage.script("succeed()")
    assert time.monotonic() - started < 12  # a regression would take a second per connection
    assert result.state == "success"
    for stranger in strangers:
        stranger.settimeout(5)
        assert stranger.recv(1) == b""
        stranger.close()


# -- environment, schema, secrets


def test_environment(stage: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only allowlisted variables are passed, and withheld names are logged once."""
    monkeypatch.setenv("AIRFLOW__API_AUTH__JWT_SECRET", "t0psecret")
    monkeypatch.setenv("AIRFLOW__CORE__FERNET_KEY", "f3rnet")
    monkeypatch.setenv("AIRFLOW__LOGGING__NAMESPACE_LEVELS", "a.b=DEBUG")
    monkeypatch.setenv("AWS_REGION", "eu-central-1")
    monkeypatch.setenv("LC_TIME", "C")
    from airflow_handoff.coordinators.base import SubprocessCoordinator
    from airflow_handoff.coordinators.launch import Launch

    path = stage.folder / "env.py"
    path.write_text(stage.runtime + "say('env', env=dict(os.environ)); succeed()")

    class Printer(SubprocessCoordinator):
        """Prints its environment."""

        def launch(self, what: Any, **kwargs: Any) -> Launch:
            """Run the printer."""
            return Launch(command=[sys.executable, str(path)])

    coordinator = Printer(env={"MINE": "1"}, pass_env=["AWS_*"], logging_settings=["fab_logging_level"])
    result = stage.run(coordinator)
    seen = next(one for one in result.log if one["event"] == "env")["env"]
    allowed = {"PATH", "HOME", "LANG", "TZ", "TMPDIR", "MINE", "AWS_REGION", "LC_TIME", "LC_CTYPE"}
    allowed |= {"HANDOFF_TREE", "NODE_EXTRA_CA_CERTS", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"}
    allowed |= {"RUST_BACKTRACE", "RUST_LIB_BACKTRACE"}
    allowed |= {"SSL_CERT_FILE", "SSL_CERT_DIR", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"}
    allowed |= {
        "AIRFLOW__API__BASE_URL",
        "AIRFLOW__OPERATORS__DEFAULT_DEFERRABLE",
        "AIRFLOW__TRIGGERER__QUEUES_ENABLED",
        "AIRFLOW__STATE_STORE__DEFAULT_RETENTION_DAYS",
    }
    unexpected = {
        name
        for name in seen
        if name not in allowed
        and not name.lower().endswith("_proxy")
        and not name.startswith(("AIRFLOW__LOGGING__", "AWS_", "LC_", "TRACE"))
    }
    assert unexpected == set()
    assert seen["AIRFLOW__LOGGING__NAMESPACE_LEVELS"] == "a.b=DEBUG"
    assert seen["AIRFLOW__LOGGING__LOGGING_LEVEL"]
    assert seen["AIRFLOW__LOGGING__FAB_LOGGING_LEVEL"]
    assert "AIRFLOW__API_AUTH__JWT_SECRET" in result.text
    assert "t0psecret" not in result.text
    assert "Withheld" not in stage.run(coordinator).text


@pytest.mark.parametrize(
    ("policy", "schema", "state", "words"),
    [
        ("newest-known", "2099-01-01", "success", f"served as {NEWEST} (schema_policy newest-known)"),
        ("newest-known", "2026-06-16", "success", "uses schema 2026-06-16"),
        ("newest-known", None, "success", f"no schema, served as {NEWEST}"),
        ("newest-known", "2025-01-01", "success", "served as 2026-06-16"),
        ("unmigrated", "2099-01-01", "success", "not translated (schema_policy unmigrated)"),
        ("strict", "2026-06-16", "success", "(schema_policy strict)"),
        ("strict", "2099-01-01", "failed", f"supports {NEWEST}"),
        ("strict", None, "failed", "no schema"),
    ],
)
def test_schema_skew(stage: Any, policy: str, schema: str | None, state: str, words: str) -> None:
    """Each coordinator has a schema policy, which is logged when applied."""
    result = stage.script("succeed()", schema=schema, schema_policy=policy)
    assert result.state == state
    assert words in result.text


@pytest.mark.parametrize("policy", ["newest-known", "strict"])
def test_newest_common_schema_is_used(stage: Any, policy: str) -> None:
    """One build supports both schemas without translation."""
    later = {"newest_schema_version": "2026-10-30"}
    result = stage.script("succeed()", schema="2026-06-16", schema_policy=policy, launch=later)
    assert result.state == "success"
    assert f"uses schema {min(NEWEST, '2026-10-30')} (schema_policy {policy})" in result.text


def test_fetched_secrets_are_masked(stage: Any) -> None:
    """A password, a sensitive extra and a sensitive variable do not appear in the task log."""
    stage.api.connections["db"] = {
        "conn_type": "http", "host": "h", "login": "ada", "password": "pw-12345",
        "extra": '{"api_key": "key-98765", "region": "eu"}', "schema": None, "port": 1,
    }  # fmt: skip
    stage.api.variables["my_secret"] = "var-55555"
    stage.api.variables["my_settings"] = '{"token": "tok-77777", "size": "large"}'
    result = stage.script("""
        password = ask("GetConnection", conn_id="db")[0]["password"]
        secret = ask("GetVariable", key="my_secret")[0]["value"]
        ask("GetVariable", key="my_settings")
        ask("MaskSecret", value="own-33333", name=None)
        say("record", a=password, b="key-98765", c=[secret], d="tok-77777 own-33333", size="large")
        print("printed", password, "key-98765", secret, "tok-77777")
        print("complained", password, file=sys.stderr)
        succeed()
    """)
    for secret in ("pw-12345", "key-98765", "var-55555", "tok-77777", "own-33333"):
        assert secret not in result.text
    assert "***" in result.text
    assert "large" in result.text


def test_retry_keeps_its_delay(stage: Any) -> None:
    """The program's delay and reason are sent to Airflow once."""
    stage.api.should_retry = True
    stage.script(
        'ask("RetryTask", end_date=NOW, state="up_for_retry", retry_delay_seconds=3, retry_reason="busy")'
    )
    (reported,) = stage.api.bodies("/state")
    assert (reported["state"], reported["retry_delay_seconds"], reported["retry_reason"]) == (
        "up_for_retry",
        3,
        "busy",
    )


@pytest.mark.skipif(not HAS_REPORTED_TIMEOUT, reason="programs name no limit before Airflow 3.4")
def test_timeout_set_by_program(stage: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """The process tree is stopped after Airflow's grace period."""
    from airflow.sdk.execution_time import supervisor

    monkeypatch.setattr(supervisor, "KILLED_TASK_CLEANUP_TIME", 0.5)
    body = LINGER + 'ask("SetExecutionTimeout", timeout_seconds=0.2); time.sleep(600)'
    result = stage.script(body, schema="2026-10-30", kill_grace=0.5)
    assert result.state == "failed"
    assert "execution_timeout of 0.2 s" in result.text


@pytest.mark.skipif(NEWEST < "2026-10-30", reason="that schema is older")
def test_newer_schema_fields_are_forwarded(stage: Any) -> None:
    """Airflow receives success fields that Handoff does not know."""
    result = stage.script("succeed(loop_decision=None)", schema="2026-10-30")
    assert (result.state, result.lines("error")) == ("success", [])


def test_reason_for_a_retry_is_masked(stage: Any) -> None:
    """Fetched secrets are removed before Airflow stores the reason."""
    stage.api.should_retry = True
    stage.api.variables["my_secret"] = "var-55555"
    stage.script("""
        secret = ask("GetVariable", key="my_secret")[0]["value"]
        ask("RetryTask", end_date=NOW, state="up_for_retry", retry_reason=f"refused for {secret}")
    """)
    assert stage.api.bodies("/state")[0]["retry_reason"] == "refused for ***"


# -- a worker at its limits


def test_process_limit(stage: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the watchdog cannot start, the task fails with a logged reason and leaks no descriptors."""
    from airflow_handoff._process import host

    def refuse(*args: Any, **kwargs: Any) -> None:
        raise BlockingIOError(errno.EAGAIN, "Resource temporarily unavailable")

    stage.script("succeed()")  # warm up descriptors that stay open
    before = psutil.Process().num_fds()
    monkeypatch.setattr(host.subprocess, "Popen", refuse)
    result = stage.script("succeed()")
    assert result.state == "failed"
    assert "watchdog process: Resource temporarily unavailable" in result.text
    gc.collect()
    assert psutil.Process().num_fds() <= before


def test_log_write_errors_do_not_fail_the_task(monkeypatch: pytest.MonkeyPatch) -> None:
    """A full disk only loses the log line."""
    from airflow_handoff._supervisor import logs

    class Full:
        """A logger on a full disk."""

        tried = 0

        def log(self, *args: Any, **kwargs: Any) -> None:
            """Fail."""
            self.tried += 1
            raise OSError(errno.ENOSPC, "No space left on device")

    logger = Full()
    monkeypatch.setattr(logs, "_copy_logger", lambda target: target)
    logs.build_log_writer((logger,))(20, "a line", {"a": 1})
    assert logger.tried == 2


# -- configuration


def test_unknown_coordinator_argument(stage: Any) -> None:
    """The task log names the argument and suggests a correction."""
    result = stage.script(
        "succeed()", execution_timout=5, zzz=1, schema_policy="newest_known", kill_grace="long"
    )
    assert result.state == "failed"
    (line,) = [line for line in result.lines("error") if "cannot run tasks" in line]
    assert "'execution_timout'; did you mean 'execution_timeout'?" in line
    assert "'zzz'; expected one of" in line
    assert "did you mean 'newest-known'?" in line
    assert "seconds, got 'long'" in line


def test_coordinator_exception_fails_the_task(stage: Any) -> None:
    """An exception in a coordinator's own code is in the task log and fails the task."""
    from airflow_handoff.coordinators.base import SubprocessCoordinator

    class Broken(SubprocessCoordinator):
        """A coordinator with a bug."""

        def launch(self, what: Any, **kwargs: Any) -> Any:
            """Divide by zero."""
            return 1 / 0

    result = stage.run(Broken())
    assert result.state == "failed"
    assert "ZeroDivisionError" in result.text


@pytest.mark.parametrize(
    ("ignored", "options", "level"),
    [
        (["mapped arguments"], {}, "error"),
        (["mapped arguments"], {"schema": "2026-06-16"}, "error"),
        (["mapped arguments"], {"takes_arguments": False}, None),
        ([], {}, None),
        (None, {}, "warning"),
    ],
    ids=["expects arguments", "older schema", "opted out", "mapped task group", "no plugin"],
)
def test_mapped_stub_never_loses_arguments_silently(
    stage: Any, ignored: Any, options: Any, level: Any
) -> None:
    """The task fails before its code runs."""
    stage.map_index = 0
    stage.api.limit = None if ignored is None else [None, *ignored]
    result = stage.script("set_xcom(0); succeed()", **{"schema": NEWEST, **options})
    assert [line["level"] for line in result.log if "@task.runtime" in line["event"]] == [level] * bool(level)
    expected = ("failed", {}) if level == "error" else ("success", {"return_value": 0})
    assert (result.state, stage.api.xcoms) == expected
