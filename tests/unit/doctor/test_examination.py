"""``handoff doctor``: each mistake has its own finding, and each finding says what to do."""

from __future__ import annotations

import hashlib
import json
import os
import platform
import re
import signal
import socket
import struct
import subprocess
import sys
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest
from click.testing import CliRunner
from tests.unit.bundles.artifacts import executable, metadata
from tests.unit.bundles.damaged import broken, flip, tail

from airflow_handoff._supervisor.limits import Stub
from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.doctor import deployment, examination, runtimes
from airflow_handoff.doctor.cli import doctor
from airflow_handoff.doctor.examination import run_all_checks
from airflow_handoff.doctor.finding import DoctorFinding
from airflow_handoff.exceptions import HandoffError

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]
EXECUTABLE = "airflow_handoff.coordinators.ExecutableCoordinator"
PYTHON = "airflow_handoff.coordinators.PythonCoordinator"
JAVA = "airflow_handoff.coordinators.JavaCoordinator"
HEAD = (ROOT / "tests" / "runtimes" / "kit.py").read_text()


@pytest.fixture(autouse=True)
def _apart(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("AIRFLOW__API__BASE_URL", "https://airflow.example.org")
    monkeypatch.setattr(runtimes, "read_stubs_by_queue", dict)
    # These are slow, and do not depend on the configuration. The model test of an installation runs them.
    monkeypatch.setattr(examination, "check_imports", list)
    monkeypatch.setattr(examination.patches, "check_patches", list)
    monkeypatch.setattr(examination.patches, "check_routes", list)
    monkeypatch.setattr(examination.exercises, "exercise_features", list)


@pytest.fixture
def configure(monkeypatch):
    """Set ``[sdk] coordinators`` and ``queue_to_coordinator``."""

    def put(coordinators, queues=None, runtimes=None):
        monkeypatch.setenv("AIRFLOW__SDK__COORDINATORS", json.dumps(coordinators))
        monkeypatch.setenv("AIRFLOW__SDK__QUEUE_TO_COORDINATOR", json.dumps(queues or {}))
        monkeypatch.setenv("AIRFLOW__HANDOFF__RUNTIMES", json.dumps(runtimes or {}))

    return put


def found(check, **options):
    """Return the only finding of a check; it says what to do."""
    findings = run_all_checks(**options)
    (one,) = [one for one in findings if one.check == check]
    assert one.level == "ok" or one.advice, one
    return one


def entry(classpath, **kwargs):
    """One coordinator."""
    return {"classpath": classpath, "kwargs": kwargs}


@pytest.mark.parametrize(
    ("spec", "check", "said"),
    [
        (entry(PYTHON[:-1]), "misspelt-class", f"did you mean '{PYTHON}'"),
        (entry("no_such.Thing"), "misspelt-class", "cannot be imported"),
        (entry("json.JSONDecoder"), "misspelt-class", "execute_task"),
        (entry(PYTHON, module="m", kill_grce=1), "misspelt-keyword", "did you mean 'kill_grace'?"),
        (entry(PYTHON, module="m", kill_grace="x"), "wrong-value", "seconds, got 'x'"),
        (entry(PYTHON, module="m", schema_policy="strickt"), "wrong-value", "did you mean 'strict'?"),
        (entry(EXECUTABLE, executables_root="/x", dag_bundle_name="y"), "root-and-dag-bundle", "exclusive"),
        (entry(PYTHON, module="m", pass_env=["*"]), "environment", "secrets"),
        (
            entry(JAVA, jars_root="/no/jars", java_executable="jva"),
            "no-interpreter",
            "java_executable is 'jva'",
        ),
        (entry(EXECUTABLE, executables_root="/no/such"), "no-root", "/no/such"),
    ],
)
def test_broken_coordinator(configure, spec, check, said):
    """Each configuration error has a finding."""
    configure({"mine": spec})
    one = (
        found(check, probing=False)
        if check != "no-root"
        else next(f for f in run_all_checks(probing=False) if f.check == check)
    )
    assert said in one.said
    assert "'mine'" in one.subject or one.subject == "mine"


def test_a_misspelled_queue_is_reported(configure, monkeypatch):
    """Covers an unmapped queue and a queue with an unknown coordinator."""
    configure({"java": entry(PYTHON, module="m")}, {"java": "java", "other": "jva"})
    monkeypatch.setattr(
        runtimes, "read_stubs_by_queue", lambda: {"jva": [Stub("d", "t")], "java": [Stub("d", "u")]}
    )
    one = found("misspelt-queue", probing=False)
    assert "(d.t); did you mean 'java'?" in one.said
    assert "did you mean 'java'?" in found("unknown-coordinator", probing=False).said


def test_stub_tasks_without_a_program_are_reported(configure, monkeypatch, tmp_path):
    """Covers a mismatched task name and a Dag without a bundle."""
    executable(tmp_path / "prices", "prices")
    configure({"c": entry(EXECUTABLE, executables_root=str(tmp_path))}, {"c": "c"})
    used = [Stub("prices", "one", ["outlets"]), Stub("prices", "tow"), Stub("price", "one")]
    monkeypatch.setattr(runtimes, "read_stubs_by_queue", lambda: {"c": used})
    reported = {one.subject: one.said for one in run_all_checks(probing=False) if one.check == "no-program"}
    assert reported == {
        "prices.tow": "the Dag's bundle does not contain this task; did you mean 'two'?",
        "price.one": "no bundle contains this Dag; did you mean 'prices'?",
    }
    one = found("unheeded", probing=False)
    assert (one.subject, one.said.rpartition(": ")[2]) == ("prices.one", "outlets")


@pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")
def test_xcom_backend_with_stub_tasks(configure, monkeypatch, tmp_path):
    """A custom backend is reported only if a stub task runs under a coordinator that is not Handoff's."""
    import airflow.sdk.execution_time.xcom  # noqa: F401  # It resolves the backend when it is first imported.

    stock = "airflow.sdk.coordinators.executable.ExecutableCoordinator"
    # Airflow 3.4 takes only the new arguments, and 3.3 the old ones.
    theirs = {"old": entry(stock, executables_root=[str(tmp_path)]), "new": entry(stock)}
    configure({"ours": entry(PYTHON, module="m"), **theirs}, {name: name for name in ("ours", *theirs)})
    others = {name: [Stub("d", "t")] for name in theirs}
    for backend, used, expected in (
        ("shop.Backend", others, ["warning"]),
        ("shop.Backend", {"ours": [Stub("d", "t")]}, []),
        ("shop.Backend", {}, []),
        ("airflow.sdk.execution_time.xcom.BaseXCom", others, []),
    ):
        monkeypatch.setenv("AIRFLOW__CORE__XCOM_BACKEND", backend)
        monkeypatch.setattr(runtimes, "read_stubs_by_queue", used.copy)
        findings = [one for one in run_all_checks(probing=False) if one.check == "xcom-backend"]
        assert [one.level for one in findings if backend in one.said] == expected


def test_invalid_json_setting(configure, monkeypatch):
    """The setting is named."""
    configure({})
    monkeypatch.setenv("AIRFLOW__SDK__COORDINATORS", "{java}")
    assert "[sdk] coordinators is not JSON" in found("not-json", probing=False).said


def bundle(folder, name="b", body="", dag_id="d"):
    """A bundle that runs a script."""
    script = folder / f"{name}.py"
    script.write_text(HEAD + body)
    (folder / "root").mkdir(exist_ok=True)
    binary = folder / f"{name}.sh"
    binary.write_text(f'#!/bin/sh\nexec "{sys.executable}" "{script}" "$@"\n')
    from airflow_handoff.bundles.readers import pack_executable

    pack_executable(binary, folder / "root" / name, metadata(dag_id), b"")
    return folder / "root" / name


def test_an_edited_bundle_is_reported(configure, tmp_path):
    """The finding names the file and the reason."""
    invalid = executable(tmp_path / "root" / "a", "sales")
    invalid.write_bytes(invalid.read_bytes()[:-9] + b"?AFBNDL01")
    edited = executable(tmp_path / "root" / "b", "mail")
    edited.write_bytes(edited.read_bytes().replace(b"- two", b"- twa"))
    configure({"mine": entry(EXECUTABLE, executables_root=str(tmp_path / "root"))})
    assert "reserved" in found("bundle-rejected", probing=False).said
    one = found("bundle-edited", probing=False)
    assert one.subject == str(edited)
    assert "the manifest was changed after packing" in one.said


def test_duplicate_bundles_are_both_named(configure, tmp_path):
    """The finding names both bundles."""
    executable(tmp_path / "root" / "a", "sales")
    executable(tmp_path / "root" / "b", "sales")
    configure({"mine": entry(EXECUTABLE, executables_root=str(tmp_path / "root"))})
    one = found("bundle-duplicate", probing=False)
    assert f"{tmp_path}/root/a and {tmp_path}/root/b" in one.said


def test_a_newer_wire_schema_is_reported(configure, tmp_path):
    """The finding says whether a newer schema is supported."""
    path = tmp_path / "root" / "x.mjs"
    path.parent.mkdir()
    from tests.unit.bundles.artifacts import write_node

    manifest = b"sdk: {supervisor_schema_version: '2030-01-01'}\ndags: {d: [t]}\n"
    path.write_bytes(write_node(manifest, b""))
    node = "airflow_handoff.coordinators.NodeCoordinator"
    for policy, level, said in (
        ("newest-known", "warning", "served as"),
        ("strict", "error", "schema_policy"),
    ):
        spec = entry(
            node, bundles_root=str(path.parent), schema_policy=policy, node_executable=sys.executable
        )
        configure({"mine": spec})
        one = found("schema-skew", probing=False)
        assert one.level == level
        assert said in one.said
    interpreter = found("interpreter", probing=False)
    assert interpreter.level == "ok"
    assert interpreter.said == f"{sys.executable}: Python {platform.python_version()}"


def test_a_bundle_connects_and_its_body_does_not_run(configure, tmp_path):
    """The probe stops once both sockets are connected."""
    bundle(tmp_path, body=f"open({str(tmp_path / 'ran')!r}, 'w')\n")
    configure({"mine": entry(EXECUTABLE, executables_root=str(tmp_path / "root"))})
    before = set(psutil.Process().children(recursive=True))
    assert "connected after" in found("connects").said
    good = found("bundle", probing=False)
    assert (good.level, good.subject) == ("ok", str(tmp_path / "root" / "b")), good
    assert not (tmp_path / "ran").exists()
    assert set(psutil.Process().children(recursive=True)) <= before


def test_a_program_that_does_not_connect_is_reported(configure, tmp_path):
    """A program that does not connect in time: the limit, and what it printed."""
    path = bundle(tmp_path)
    (tmp_path / "b.py").write_text("import time\nprint('booting', flush=True)\ntime.sleep(60)\n")
    spec = entry(EXECUTABLE, executables_root=str(path.parent), task_startup_timeout=1.0)
    configure({"mine": spec})
    one = found("slow-start")
    assert "did not connect within 1 s" in one.said
    assert "booting" in one.said


def test_the_output_of_a_crashed_program_is_masked(configure, tmp_path):
    """The output is shown with secrets masked."""
    bundle(tmp_path)
    (tmp_path / "b.py").write_text("import sys\nprint('no library, password=hunter2')\nsys.exit(3)\n")
    configure({"mine": entry(EXECUTABLE, executables_root=str(tmp_path / "root"))})
    one = found("dies-at-start")
    assert "exit code 3" in one.said
    assert "no library, password=***" in one.said


def test_keys_numbers_and_address(configure, monkeypatch):
    """Covers a short key, which is never printed, an invalid number and an invalid URL."""
    configure({})
    monkeypatch.setenv("AIRFLOW__HANDOFF__SECRET_KEY", "hunter2")
    monkeypatch.setenv("AIRFLOW__HANDOFF__SETTLE_SECONDS", "soon")
    monkeypatch.setenv("AIRFLOW__API__BASE_URL", "airflow")
    assert "got 7" in found("short-key", probing=False).said
    assert "settle_seconds is 'soon'" in found("setting", probing=False).said
    found("base-url", probing=False)
    assert "hunter2" not in str(run_all_checks(probing=False))


@pytest.mark.parametrize("name", ["guards", "guard_mark_success", "ui_details"])
def test_invalid_boolean_is_reported(configure, monkeypatch, name):
    """The default is used instead, so a typo would otherwise go unnoticed."""
    configure({})
    monkeypatch.setenv(f"AIRFLOW__HANDOFF__{name.upper()}", "flase")
    assert f"{name} is 'flase'" in found("setting", probing=False).said


def test_the_command(configure, tmp_path, monkeypatch):
    """A table with advice, JSON, and exit codes: 0 where nothing is wrong, 1 where something is."""
    bundle(tmp_path)
    good = entry(EXECUTABLE, executables_root=str(tmp_path / "root"))
    configure({"mine": good}, {"mine": "mine"}, {"ours": good})
    done = CliRunner().invoke(doctor, ["--all"])
    assert done.exit_code == 0, done.output
    assert "connects" in done.output
    assert "0 errors" in done.output
    configure({"mine": entry(PYTHON[:-1])})
    done = CliRunner().invoke(doctor, ["--no-probe"])
    assert done.exit_code == 1
    assert "misspelt-class" in done.output
    assert "-> correct the entry" in done.output
    look = examination.run_all_checks
    monkeypatch.setattr(
        examination, "run_all_checks", lambda **how: sys.stdout.write("logged") and look(**how)
    )
    data = json.loads(CliRunner().invoke(doctor, ["--no-probe", "--json"]).stdout)
    assert data["errors"] == 1
    assert os.environ["AIRFLOW__SDK__COORDINATORS"]


def test_overly_broad_root_is_not_scanned(configure, tmp_path, monkeypatch):
    """Scanning ``/`` would take minutes."""
    monkeypatch.setattr("airflow_handoff.doctor.runtimes.MAX_ROOT_ENTRIES", 3)
    (tmp_path / "deep" / "deeper").mkdir(parents=True)
    for number in range(3):
        (tmp_path / "deep" / "deeper" / str(number)).touch()
    configure({"mine": entry(EXECUTABLE, executables_root=str(tmp_path / "deep"))})
    monkeypatch.setattr("airflow_handoff.bundles.index.walk", lambda *_: pytest.fail("walked"))
    assert "has more than 3 entries" in found("root-too-large").said


def test_a_root_without_bundles(configure, tmp_path):
    """This is only a warning, because bundles may be deployed later."""
    (tmp_path / "root").mkdir()
    configure({"mine": entry(EXECUTABLE, executables_root=str(tmp_path / "root"))})
    one = found("no-bundles", probing=False)
    assert (one.level, str(tmp_path / "root") in one.said) == ("warning", True)


def test_queues_that_cannot_be_read(configure, monkeypatch):
    """The other checks run without a database."""

    def unreachable():
        raise OSError("no database")

    configure({"mine": entry(PYTHON, module="m")})
    monkeypatch.setattr(runtimes, "read_stubs_by_queue", unreachable)
    assert found("queues-unread", probing=False).level == "warning"
    assert found("coordinator", probing=False).level == "ok"


def test_incompatible_versions(configure, monkeypatch):
    """Airflow 3.2 does not start with a newer fastapi; the plugin is not installed where this runs."""
    configure({})
    monkeypatch.setattr(
        deployment, "read_versions", lambda: {"apache-airflow-core": "3.2.2", "fastapi": "0.137.1"}
    )
    assert "does not start with fastapi 0.137.1" in found("version-limit", probing=False).said
    monkeypatch.setattr(deployment, "is_plugin_registered", lambda: False)
    assert found("no-plugin", probing=False).level == "error"


def test_missing_module(configure, tmp_path):
    """The program would connect but fail every task."""
    configure({"mine": entry(PYTHON, module=str(tmp_path / "missing.py"), python_executable=sys.executable)})
    assert "missing.py" in found("no-module", probing=False).said


def test_a_program_that_cannot_be_prepared(configure, monkeypatch):
    """The finding includes the coordinator's error."""

    def refuse(*_):
        raise HandoffError("there is no interpreter for it")

    monkeypatch.setattr("airflow_handoff.coordinators.PythonCoordinator.prepare", refuse)
    configure({"mine": entry(PYTHON, module="m", python_executable=sys.executable)})
    assert found("not-launched").said == "there is no interpreter for it"


@pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")
def test_airflows_coordinator_is_reported(configure, tmp_path):
    """It has known problems with timeouts, the environment and child processes."""
    classpath = "airflow.sdk.coordinators.executable.ExecutableCoordinator"
    # Airflow 3.4 takes the second only, and 3.3 the first.
    configure({"old": entry(classpath, executables_root=[str(tmp_path)]), "new": entry(classpath)})
    one = found("stock-coordinator", probing=False)
    assert "execution_timeout" in one.said
    assert EXECUTABLE in one.advice
    refused = found("misspelt-keyword", probing=False).said
    assert f"{EXECUTABLE} does" in refused if "'old'" in refused else "executables_root" in refused


def unsealed(data):
    """A bundle of another packer whose manifest is a list."""
    binary, manifest = b"#!/bin/sh\n", b"- sales\n"
    digest = hashlib.sha256(binary).digest()
    data[:] = binary + manifest + struct.pack("<III32s12x8s", 0, len(manifest), 1, digest, b"AFBNDL01")


@pytest.mark.parametrize(
    ("how", "check", "said"),
    [
        (flip(3), "edited", "binary"),
        (tail(8, 2), "rejected", "got 2"),
        (tail(44, 7), "rejected", "reserved"),
        (tail(0, 1 << 30), "rejected", "precede the trailer"),
        (unsealed, "rejected", "a mapping"),
    ],
)
def test_each_invalid_bundle_is_reported_with_its_reason(configure, tmp_path, how, check, said):
    """Whatever is wrong with a file, the doctor names the file and the reason."""
    path = broken(tmp_path / "root", how)
    configure({"mine": entry(EXECUTABLE, executables_root=str(tmp_path / "root"))})
    one = found(f"bundle-{check}", probing=False)
    assert one.subject == str(path)
    assert said in one.said


HOSTED = """
import os, sys
from airflow_handoff._process import Host
class Deaf:
    def handle_connect(self): pass
    def receive_comm(self, data): pass
    receive_logs = receive_stdout = receive_stderr = receive_comm
host = Host(Deaf())
said = sys.argv[1]
script = f"setsid sleep 600 & echo $! {host.pid} > {said}.new; mv {said}.new {said}; wait"
host.launch(["sh", "-c", script], dict(os.environ), startup_timeout=600)
while True:
    host.handle_events(1)
"""


@pytest.mark.needs("setsid", "mv")
def test_an_orphaned_child_process_is_reported(configure, tmp_path):
    """An orphaned child process is reported until it is killed."""
    configure({})
    assert not [one for one in run_all_checks(probing=False) if one.check == "left-behind"]
    said = tmp_path / "pids"
    task = subprocess.Popen([sys.executable, "-c", HOSTED, str(said)])
    while not said.exists():
        assert task.poll() is None
        time.sleep(0.02)
    child, guard = map(int, said.read_text().split())
    for pid in (guard, task.pid):
        os.kill(pid, signal.SIGSTOP)  # neither sees the other end
    for pid in (guard, task.pid):
        os.kill(pid, signal.SIGKILL)
    task.wait()
    try:
        one = found("left-behind", probing=False)
        assert f"{child} (sleep)" in one.said
        assert one.advice == f"kill {child}"
    finally:
        os.kill(child, signal.SIGKILL)


@pytest.mark.parametrize(
    ("url", "key", "level"), [("", "", "ok"), ("", "k" * 32, "warning"), ("/airflow", "", "warning")]
)
def test_default_base_url_is_a_warning_only_with_signed_links(monkeypatch, url, key, level):
    """The quick start uses Airflow's defaults."""
    monkeypatch.setenv("AIRFLOW__API__BASE_URL", url)
    monkeypatch.setenv("AIRFLOW__HANDOFF__SECRET_KEY", key)
    assert [one.level for one in examination.check_server() if one.check == "base-url"] == [level]


def test_output_has_only_findings(monkeypatch, recwarn):
    """Python warnings from Airflow's dependencies are not shown."""

    def examine(**_):
        warnings.warn("deprecated", stacklevel=1)
        return [DoctorFinding("base-url", "warning", "subject", "said")]

    monkeypatch.setattr(examination, "run_all_checks", examine)
    assert CliRunner().invoke(doctor).output.endswith("0 errors, 1 warning.\n")
    assert "deprecated" not in [str(one.message) for one in recwarn]


def test_documented_codes_exist():
    """The codes of findings are public, so every documented one must still be in the source."""
    rows = re.findall(r"^\| (`.*?) \|", (ROOT / "docs/reference/doctor.md").read_text(), re.MULTILINE)
    source = "".join(path.read_text() for path in (ROOT / "provider/airflow_handoff/doctor").glob("*.py"))
    assert rows
    assert [code for code in re.findall(r"`(.*?)`", "".join(rows)) if f'"{code}"' not in source] == []


@pytest.mark.parametrize(
    ("setting", "subjects"),
    [
        ("start_check", ["start-check"]),
        ("guard_partial_clears", ["partial-clears"]),
        ("guard_mark_success", ["mark-success"]),
        ("guard_airflow_api", ["answer-endpoint", "mark-success", "stale-tabs"]),
        (
            "guards",
            [
                "answer-endpoint",
                "mark-success",
                "partial-clears",
                "protected-records",
                "start-check",
                "stale-tabs",
            ],
        ),
    ],
)
def test_disabled_guard_is_a_warning(monkeypatch, setting, subjects):
    """The other guards stay enabled. The health endpoint runs this check too."""
    monkeypatch.setenv(f"AIRFLOW__HANDOFF__{setting.upper()}", "False")
    assert [(one.level, one.subject) for one in examination.check_server() if one.check == "guard-off"] == [
        ("warning", subject) for subject in subjects
    ]


@pytest.mark.parametrize("change", ["version", "edges", "import"])
def test_guards_are_checked_with_a_small_dag(monkeypatch, change):
    """A later Airflow may serialize Dags differently, or lack a name."""
    from airflow_handoff._supervisor import serialization

    def found():
        return [
            (one.level, one.subject)
            for one in examination.check_server()
            if one.check == "airflow-incompatible"
        ]

    assert found() == []
    dump = serialization.dump_dag
    if change == "import":
        monkeypatch.setitem(sys.modules, "airflow_handoff.server.services.tasks.starts", None)
    elif change == "version":
        monkeypatch.setattr(serialization, "dump_dag", lambda dag: {**dump(dag), "__version": 4})
    else:
        # Nothing in the Dag looks like an edge any longer.
        text = lambda dag: re.sub(r'"downstream_task_ids": \[.*?]', '"next": 1', json.dumps(dump(dag)))  # noqa: E731
        monkeypatch.setattr(serialization, "dump_dag", lambda dag: json.loads(text(dag)))
    assert found() == [("error", "guards")]


@pytest.mark.parametrize(
    ("has_plugin", "setting", "status", "expected"),
    [
        (True, "True", 404, "start-check-active"),
        (True, "False", 404, "guard-off"),
        (False, "True", 404, "guard-off"),
        (False, "True", 502, "start-check-unknown"),
        (False, "True", 302, "start-check-unknown"),
        (False, "True", 401, "start-check-unknown"),
    ],
)
def test_execution_api_is_asked_for_the_start_check(monkeypatch, has_plugin, setting, status, expected):
    """``airflow api-server --apps execution`` does not load the plugin."""
    import uvicorn
    from starlette.responses import Response

    from airflow_handoff.doctor.patches import check_execution_api
    from airflow_handoff.server.middleware.dispatch import HandoffMiddleware

    app = HandoffMiddleware(Response(status_code=status)) if has_plugin else Response(status_code=status)
    server = uvicorn.Server(uvicorn.Config(app, lifespan="off", log_config=None))
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/execution/"
        monkeypatch.setenv("AIRFLOW__CORE__EXECUTION_API_SERVER_URL", url)
        monkeypatch.setenv("AIRFLOW__HANDOFF__START_CHECK", setting)
        pool.submit(server.run, [listener])
        try:
            assert [one.check for one in check_execution_api()] == [expected]
        finally:
            server.should_exit = True
