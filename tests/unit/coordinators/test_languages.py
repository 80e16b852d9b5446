"""Test the language coordinators under Airflow's supervisor, with fake interpreters."""

from __future__ import annotations

import base64
import inspect
import os
import sys
import textwrap
import zipfile
from pathlib import Path
from typing import Any

import pytest

from airflow_handoff.bundles.metadata import BundleMetadata, DagEntry, Sdk, TaskOptions
from airflow_handoff.bundles.readers import pack_executable
from airflow_handoff.compat.versions import HAS_COORDINATORS, HAS_NATIVE_DAGS
from airflow_handoff.coordinators.languages import Executables, Jars, NodeBundles, PythonPrograms
from airflow_handoff.exceptions import HandoffError

needs_33 = pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")
MANIFEST = """
airflow_bundle_metadata_version: "1.0"
sdk: {language: node, version: "9.9", supervisor_schema_version: "2026-06-16"}
dags: {d: {tasks: [t], task_options: {t: {execution_timeout: 0.6}}}}
"""


@pytest.fixture(autouse=True)
def private_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Use a temporary bundle cache."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture
def interpreter(stage: Any) -> Path:
    """A fake node, java or python that reports its arguments and succeeds."""
    script = stage.folder / "interpreter.py"
    script.write_text(stage.runtime + "say('ran', argv=sys.argv[1:]); succeed()")
    program: Path = stage.folder / "interpreter"
    program.write_text(f'#!/bin/sh\nexec "{sys.executable}" "{script}" "$@"\nexit 1\n')
    program.chmod(0o755)
    return program


def arguments(result: Any) -> list[str]:
    """What the interpreter was called with, without the two addresses."""
    assert result.state == "success", result.text
    ran = next(one for one in result.log if one["event"] == "ran")
    found = [word for word in ran["argv"] if not word.startswith(("--comm=", "--logs="))]
    assert len(ran["argv"]) == len(found) + 2
    return found


def metadata(dag_id: str = "d", **more: Any) -> BundleMetadata:
    """A manifest for one Dag."""
    sdk = Sdk(language="go", version="1", supervisor_schema_version=more.pop("schema", "2026-06-16"))
    return BundleMetadata(sdk=sdk, dags={dag_id: DagEntry(tasks=("t",), **more)})


# -- compatibility with Airflow's coordinators


@needs_33
@pytest.mark.parametrize(
    ("language", "name", "before"),
    [
        ("executable", "ExecutableCoordinator", "executables_root"),
        ("java", "JavaCoordinator", "jars_root"),
        ("node", "NodeCoordinator", "bundles_root"),
    ],
)
def test_airflow_configuration_is_accepted(language: str, name: str, before: str) -> None:
    """This includes the root folder argument from before 3.4."""
    import airflow_handoff.coordinators as ours

    stock = pytest.importorskip(f"airflow.sdk.coordinators.{language}", reason="there is no such class here")
    taken = inspect.signature(getattr(stock, name)).parameters
    for keywords in ({one: "x" for one in taken if one != "task_startup_timeout"}, {before: "/programs"}):
        assert getattr(ours, name)(**keywords).problems == ()


# -- executables


@needs_33
def test_executable_bundle_runs(stage: Any, interpreter: Path) -> None:
    """The bundle that holds the Dag is run by itself."""
    from airflow_handoff.coordinators import ExecutableCoordinator

    root = stage.folder / "root"
    pack_executable(interpreter, root / "deep" / "mine", metadata())
    pack_executable(interpreter, root / "other", metadata("another"))
    (root / "README.md").write_text("no bundle")
    result = stage.run(ExecutableCoordinator(executables_root=root))
    assert arguments(result) == []
    assert f"Starting {root / 'deep' / 'mine'} (go 1)" in result.text


def spoil(path: Path, how: str) -> None:
    """Add one defect to a valid bundle."""
    data = bytearray(path.read_bytes())
    trailer = len(data) - 64
    if how == "flipped":
        data[20] ^= 1
    elif how == "version 2":
        data[trailer + 8] = 2
    elif how == "reserved":
        data[trailer + 50] = 1
    elif how == "regions":
        data[trailer + 3] = 255
    elif how == "edited":
        at = data.index(b"tasks:")
        data[at : at + 5] = b"TASKS"
    path.write_bytes(data)


@needs_33
@pytest.mark.parametrize(
    ("how", "words"),
    [
        ("flipped", "SHA-256"),
        ("version 2", "2"),
        ("reserved", "reserved"),
        ("regions", "manifest lengths"),
        ("edited", "SHA-256"),
    ],
)
def test_bundle_rejected(stage: Any, interpreter: Path, how: str, words: str) -> None:
    """The task log names the file and the reason."""
    from airflow_handoff.coordinators import ExecutableCoordinator

    root = stage.folder / "root"
    pack_executable(interpreter, root / "bad", metadata(), source=b"package main")
    spoil(root / "bad", how)
    result = stage.run(ExecutableCoordinator(executables_root=[root]))
    assert result.state == "failed"
    (line,) = [line for line in result.lines("error") if str(root / "bad") in line]
    assert words in line, line


@needs_33
def test_bundle_rejected_for_its_schema(stage: Any, interpreter: Path) -> None:
    """An unknown schema version is named, under the policy strict."""
    from airflow_handoff.coordinators import ExecutableCoordinator

    root = stage.folder / "root"
    pack_executable(interpreter, root / "new", metadata(schema="2031-01-01"))
    result = stage.run(ExecutableCoordinator(executables_root=root, schema_policy="strict"))
    assert result.state == "failed"
    assert "2031-01-01" in result.text


@needs_33
def test_skipped_bundles_are_logged(stage: Any, interpreter: Path) -> None:
    """They are logged even if the task runs."""
    from airflow_handoff.coordinators import ExecutableCoordinator

    root = stage.folder / "root"
    pack_executable(interpreter, root / "good", metadata())
    pack_executable(interpreter, root / "bad", metadata())
    spoil(root / "bad", "flipped")
    result = stage.run(ExecutableCoordinator(executables_root=root))
    assert result.state == "success"
    assert any("Not used" in line and str(root / "bad") in line for line in result.lines("warning"))


@needs_33
def test_bundle_duplicate(stage: Any, interpreter: Path) -> None:
    """The error names both bundles."""
    from airflow_handoff.coordinators import ExecutableCoordinator

    root = stage.folder / "root"
    for name in ("one", "two"):
        pack_executable(interpreter, root / name, metadata())
    result = stage.run(ExecutableCoordinator(executables_root=root))
    assert result.state == "failed"
    (line,) = [line for line in result.lines("error") if "more than one" in line]
    assert str(root / "one") in line
    assert str(root / "two") in line


@needs_33
def test_deadline_from_the_manifest(stage: Any, interpreter: Path) -> None:
    """The manifest's timeout applies to its task."""
    from airflow_handoff.coordinators import ExecutableCoordinator

    (stage.folder / "interpreter.py").write_text(stage.runtime + "time.sleep(600)")
    root = stage.folder / "root"
    options = {"t": TaskOptions(execution_timeout=0.6)}
    pack_executable(interpreter, root / "slow", metadata(task_options=options))
    result = stage.run(ExecutableCoordinator(executables_root=root, execution_timeout=300))
    assert "execution_timeout of 0.6 s" in result.text, result.text
    assert result.state == "failed"


# -- Java


def jar(path: Path, **attributes: str) -> None:
    """Write a jar with a manifest."""
    with zipfile.ZipFile(path, "w") as file:
        lines = [f"{name.replace('_', '-')}: {value}" for name, value in attributes.items()]
        file.writestr("META-INF/MANIFEST.MF", "\r\n".join(["Manifest-Version: 1.0", *lines, "", ""]))


@needs_33
def test_java_runs_a_root_of_jars(stage: Any, interpreter: Path) -> None:
    """The class and the schema may come from different jars; the whole root is the classpath."""
    from airflow_handoff.coordinators import JavaCoordinator

    root = stage.folder / "jars"
    root.mkdir()
    jar(root / "tasks.jar", Main_Class="org.example.Main")
    jar(root / "sdk.jar", Airflow_Supervisor_Schema_Version="2026-06-16")
    jar(root / "lib.jar")
    (root / "broken.jar").write_text("no zip")
    result = stage.run(
        JavaCoordinator(jars_root=[str(root)], java_executable=str(interpreter), jvm_args=["-Xmx64m"])
    )
    classpath = os.pathsep.join(str(root / name) for name in ("lib.jar", "sdk.jar", "tasks.jar"))
    assert arguments(result) == ["-classpath", classpath, "-Xmx64m", "org.example.Main"]
    assert "uses schema 2026-06-16" in result.text
    assert str(root / "broken.jar") in result.text


@needs_33
def test_java_runs_the_class_that_was_named(stage: Any, interpreter: Path) -> None:
    """Where several jars name a class, ``main_class`` decides; without it both are named."""
    from airflow_handoff.coordinators import JavaCoordinator

    root = stage.folder / "jars"
    root.mkdir()
    jar(root / "a.jar", Main_Class="org.example.A", Airflow_Supervisor_Schema_Version="2026-06-16")
    jar(root / "b.jar", Main_Class="org.example.B")
    options = {"jars_root": root, "java_executable": str(interpreter)}
    assert arguments(stage.run(JavaCoordinator(**options, main_class="org.example.B")))[-1] == "org.example.B"
    stage.api.calls.clear()
    refused = stage.run(JavaCoordinator(**options))
    assert refused.state == ("success" if HAS_NATIVE_DAGS else "failed")  # Airflow 3.4 uses the first JAR.
    assert any("org.example.A" in line and "org.example.B" in line for line in refused.lines())


# -- Node


@needs_33
def test_node_runs_a_bundle(stage: Any, interpreter: Path) -> None:
    """A bundle of the published SDK is run by the Node that was named, with its arguments."""
    from airflow_handoff.coordinators import NodeCoordinator

    root = stage.folder / "node"
    root.mkdir()
    line = "//# airflowMetadata=" + base64.b64encode(MANIFEST.encode()).decode()
    (root / "bundle.mjs").write_text(f"{line}\nconsole.log(1)\n")
    (root / "plain.mjs").write_text("console.log(2)\n")
    result = stage.run(
        NodeCoordinator(bundles_root=root, node_executable=str(interpreter), node_args=["--no-warnings"])
    )
    assert arguments(result) == ["--no-warnings", str(root / "bundle.mjs")]
    assert "(node 9.9)" in result.text


# -- Python


TASKS = """
from airflow_handoff_sdk import task

@task(dag_id="d", task_id="t")
def t():
    import os, sys
    print("in", sys.executable, os.environ["PYTHONPATH"])
"""


@needs_33
def test_python_runs_a_module_with_the_sdk(stage: Any, interpreter: Path) -> None:
    """A module is run by the interpreter that was named, with the SDK on its path."""
    from airflow_handoff.coordinators import PythonCoordinator

    result = stage.run(
        PythonCoordinator(python_executable=str(interpreter), module="acme.tasks", python_args=["-X", "dev"])
    )
    assert arguments(result) == ["-X", "dev", "-m", "airflow_handoff_sdk.run", "acme.tasks"]


@needs_33
def test_python_runs_a_file_for_real(stage: Any) -> None:
    """The SDK that the package carries runs a file of tasks in the interpreter that was named."""
    from airflow_handoff.coordinators import PythonCoordinator

    tasks = stage.folder / "my_tasks.py"
    tasks.write_text(textwrap.dedent(TASKS))
    result = stage.run(
        PythonCoordinator(
            python_executable=sys.executable, module=str(tasks), env={"PYTHONPATH": "/opt/more", "A": "b"}
        )
    )
    assert result.state == "success", result.text
    (line,) = [line for line in result.lines() if line.startswith("in ")]
    assert line.endswith(f"{os.pathsep}/opt/more")


@needs_33
def test_python_finds_bundles(stage: Any, interpreter: Path) -> None:
    """A script that carries a manifest is found by its Dag."""
    from airflow_handoff.coordinators import PythonCoordinator

    root = stage.folder / "python"
    root.mkdir()
    line = "# airflowMetadata=" + base64.b64encode(MANIFEST.encode()).decode()
    (root / "tasks.py").write_text(f"{line}\nprint(1)\n")
    result = stage.run(PythonCoordinator(bundles_root=[root], python_executable=str(interpreter)))
    assert arguments(result) == ["-m", "airflow_handoff_sdk.run", str(root / "tasks.py")]


# -- all languages, without Airflow


@pytest.mark.parametrize("language", [Executables, Jars, NodeBundles, PythonPrograms])
def test_root_is_needed(language: Any) -> None:
    """Without a root the message names the keyword."""
    with pytest.raises(HandoffError, match=f"{language.__name__} has no {language.root_name}"):
        language().find("d", "t")


def test_module_and_bundles_are_exclusive() -> None:
    """Setting both is an error."""
    with pytest.raises(HandoffError, match="mutually exclusive"):
        PythonPrograms(module="a", bundles_root="/b").find("d", "t")


def test_undeclared_task_is_noted(tmp_path: Path) -> None:
    """A Dag whose bundle does not declare the task is launched, with a note."""
    program = tmp_path / "program"
    program.write_text("#!/bin/sh\nexit 0\n")
    pack_executable(program, tmp_path / "root" / "b", metadata())
    launch = Executables(executables_root=tmp_path / "root").find("d", "unheard")
    assert any("but not unheard" in note for note in launch.notes)


@needs_33
def test_command_accepts_path_objects(stage: Any, interpreter: Path) -> None:
    """A custom language does not need to convert paths to strings."""
    from airflow_handoff.coordinators.base import SubprocessCoordinator
    from airflow_handoff.coordinators.launch import Launch

    class Ruby(SubprocessCoordinator):
        """Returns paths."""

        def launch(self, what: Any, **kwargs: Any) -> Launch:
            """Start it."""
            return Launch(command=[interpreter, Path("x.rb")], directory=stage.folder)  # type: ignore[list-item, arg-type]

    assert arguments(stage.run(Ruby())) == ["x.rb"]


@needs_33
@pytest.mark.parametrize(
    "value", [None, 5, True, {"a": 1}, [1], [None], "a b", [], ["~nobody-of-that-name/x"]]
)
def test_invalid_arguments_do_not_fail_constructor(stage: Any, value: Any) -> None:
    """Errors go to the task log, where Airflow would not write them."""
    from airflow_handoff import coordinators

    words = {
        coordinators.PythonCoordinator: (
            *("bundles_root", "env", "pass_env", "logging_settings", "python_args", "python_executable"),
            "module",
        ),
        coordinators.NodeCoordinator: ("bundles_root", "node_args", "node_executable"),
        coordinators.JavaCoordinator: ("jars_root", "jvm_args", "java_executable", "main_class"),
        coordinators.ExecutableCoordinator: ("executables_root",),
    }
    fine = value is None or value == [] or isinstance(value, str) or value == ["~nobody-of-that-name/x"]
    for cls, names in words.items():
        for name in names:
            problems = " ".join(cls(**{name: value}).problems)
            if not fine and not (name == "env" and value == {"a": 1}):
                assert name in problems, (cls, name)
    for name in ("a", "PYTHONPATH"):
        (problem,) = coordinators.PythonCoordinator(env={name: 12345}).problems
        assert problem == f"env value {name} must be a string, got int"
    assert "s3cret" not in str(coordinators.PythonCoordinator(env=["TOKEN=s3cret"]).problems)
    for seconds in (float("nan"), float("inf")):
        assert coordinators.PythonCoordinator(execution_timeout=seconds).problems
    result = stage.run(coordinators.PythonCoordinator(python_args=[7], module="x"))
    assert result.state == "failed"
    assert "python_args expects strings, got 7" in result.text


@needs_33
def test_one_argument_need_not_be_in_a_list(stage: Any, interpreter: Path) -> None:
    """A string is one argument, not a sequence of characters."""
    from airflow_handoff.coordinators import PythonCoordinator

    coordinator = PythonCoordinator(module="m", python_executable=str(interpreter), python_args="-v")
    assert arguments(stage.run(coordinator)) == ["-v", "-m", "airflow_handoff_sdk.run", "m"]


def test_artifacts_in_a_dag_bundle(tmp_path: Path) -> None:
    """With neither a root nor a name the task's own Dag bundle is searched, at the run's version."""
    from types import SimpleNamespace

    from airflow_handoff.coordinators import ExecutableCoordinator

    program = tmp_path / "program"
    program.write_text("#!/bin/sh\nexit 0\n")
    pack_executable(program, tmp_path / "dags" / "bin" / "b", metadata())
    what = SimpleNamespace(dag_id="d", task_id="t")
    info = SimpleNamespace(name="mine", version="0123456789abcdef", path=tmp_path / "dags")
    prepared = ExecutableCoordinator().prepare(what, bundle_info=info)
    assert prepared.launch is not None
    assert prepared.launch.command == [str(tmp_path / "dags" / "bin" / "b")]
    assert "in the Dag bundle 'mine' at 0123456789ab" in prepared.notes[0][1]
    info.version = None
    assert "'mine' (unversioned)" in ExecutableCoordinator().prepare(what, bundle_info=info).notes[0][1]
    with pytest.raises(HandoffError, match="'other' is not configured on this worker"):
        ExecutableCoordinator(dag_bundle_name="other").prepare(what, bundle_info=info)
    with pytest.raises(HandoffError, match="no Dag bundle"):
        ExecutableCoordinator().prepare(what)
    both = ExecutableCoordinator(executables_root=tmp_path, dag_bundle_name="x")
    failure = both.prepare(what, bundle_info=info).failure or ""
    assert "executables_root and dag_bundle_name" in failure
