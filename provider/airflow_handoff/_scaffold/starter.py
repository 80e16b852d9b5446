"""A starter project for a language that there is an SDK for."""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping
from pathlib import Path

from airflow_handoff.exceptions import ConformanceError
from airflow_handoff.sdk_path import sdk_sources

_DAG = '''"""The Dag: one task runs in Airflow, the other in a {title} program of its own."""

from airflow.sdk import dag, task


@dag(schedule=None)
def {project}():
    @task
    def values():
        return [1, 2, 3]

    @task.stub(queue="{language}")
    def double(): ...

    values() >> double()


{project}()
'''
_PYTHON = '''"""The task: its XCom is that of `values`, doubled."""

import logging

from airflow_handoff_sdk import Retry, task

log = logging.getLogger(__name__)


@task("{project}", "double")
def double(ctx):
    values = ctx.xcom.pull("values")
    if not values:
        raise Retry("nothing there yet", after=60)
    log.info("doubling", extra={{"count": len(values)}})
    return [2 * value for value in values]
'''
_RUST = """use std::process::ExitCode;
use std::time::Duration;

use airflow_handoff_sdk::{{Context, TaskError, TaskResult, Tasks}};

fn double(ctx: &Context) -> TaskResult<Vec<i64>> {{
    let Some(values) = ctx.xcom("values").get::<Vec<i64>>()? else {{
        return Err(TaskError::retry_after(Duration::from_secs(60), "nothing there yet"));
    }};
    tracing::info!(count = values.len(), "doubling");
    Ok(values.iter().map(|value| 2 * value).collect())
}}

fn main() -> ExitCode {{
    Tasks::new().task("{project}", "double", double).run()
}}
"""
_CARGO = """[package]
name = "{project}"
version = "0.1.0"
edition = "2021"

[dependencies]
airflow-handoff-sdk = {{ path = "{sdk}" }}
serde = {{ version = "1", features = ["derive"] }}
tracing = {{ version = "0.1", default-features = false, features = ["std"] }}
"""
_GO = """package main

import (
	"os"
	"time"

	handoff "airflowhandoff"
)

func double(ctx *handoff.Context) (any, error) {{
	var values []int64
	found, err := ctx.XComInto("values", &values)
	if err != nil {{
		return nil, err
	}}
	if !found {{
		return nil, handoff.RetryAfter(time.Minute, "nothing there yet")
	}}
	handoff.Logger("{project}").Info("doubling", "count", len(values))
	for index := range values {{
		values[index] *= 2
	}}
	return values, nil
}}

func main() {{
	os.Exit(handoff.New().Task("{project}", "double", double).Run())
}}
"""
#: Go refuses some names on their own, its own among them.
_GO_MOD = (
    "module tasks/{project}\n\ngo 1.22\n\nrequire airflowhandoff v0.1.0\n\nreplace airflowhandoff => {sdk}\n"
)
_README = """# {project}

A Dag with a task in {title}. Try the task without Airflow:

```shell
{commands}
```

To run it in Airflow, put `dag.py` where Airflow looks for Dags.{pack}

The worker's configuration says who runs the queue `{language}`:

```ini
[sdk]
coordinators = {coordinators}
queue_to_coordinator = {{"{language}": "{language}"}}
```

`handoff doctor` tells whether it is right.
"""
_COMMANDS: Mapping[str, str] = {
    "python": "export PYTHONPATH=$(python -c 'from airflow_handoff.sdk_path import python_sdk_path as p; print(p())')\n"
    "handoff run --task {project}.double --xcom 'values=[1, 2, 3]' --pass-env PYTHONPATH -- "
    "python -m airflow_handoff_sdk.run tasks.py",
    "rust": "cargo build\n"
    "handoff run --task {project}.double --xcom 'values=[1, 2, 3]' -- target/debug/{project}",
    "go": "CGO_ENABLED=0 go build -o {project} .\n"
    "handoff run --task {project}.double --xcom 'values=[1, 2, 3]' -- ./{project}",
}
_PACK = """ Pack the program, as its bundle:

```shell
{program} --airflow-metadata > {project}.yaml
handoff bundle pack {program} --metadata {project}.yaml -o bundles/{project}
```"""
#: Language to the program that the commands build; a script is run as it is.
_PROGRAMS: Mapping[str, str] = {"rust": "target/debug/{project}", "go": "./{project}"}
#: Language to its coordinator's class, and to the keyword that says where its tasks are.
_COORDINATORS: Mapping[str, tuple[str, str, str]] = {
    "python": ("PythonCoordinator", "module", "tasks.py"),
    "rust": ("ExecutableCoordinator", "executables_root", "bundles"),
    "go": ("GoCoordinator", "executables_root", "bundles"),
}
_FILES: Mapping[str, Mapping[str, str]] = {
    "python": {"tasks.py": _PYTHON},
    "rust": {"src/main.rs": _RUST, "Cargo.toml": _CARGO},
    "go": {"main.go": _GO, "go.mod": _GO_MOD},
}
LANGUAGES = tuple(_FILES)
#: Where a project of a compiled language keeps the SDK, relative to itself: no registry has it.
_OWN_SDK = "./sdk"


def write_starter(
    language: str, folder: Path, *, sdk: str | None = None, whole_dag: bool = False
) -> list[Path]:
    """Write a working project into a new or empty folder and return its files.

    :param language: one of :data:`LANGUAGES`.
    :param sdk: a folder of the SDK to build with; where left out, the project gets a copy of its own.
    :param whole_dag: the program defines the Dag, too: there is no Python file for Airflow.
    :raises ConformanceError: for another language, a folder that holds something, or a name that is no name.
    """
    if language not in _FILES:
        raise ConformanceError(f"there is no SDK for {language!r}; there are: {', '.join(LANGUAGES)}")
    project = folder.resolve().name.replace("-", "_")
    if not project.isidentifier() or not project.isascii():
        raise ConformanceError(
            f"{folder}: the folder's name becomes the Dag's, and has letters and digits only"
        )
    if folder.exists() and any(folder.iterdir()):
        raise ConformanceError(f"{folder} is not empty: name a new folder")
    values = {
        "project": project,
        "language": language,
        "title": language.capitalize(),
        "sdk": sdk or _OWN_SDK,
    }
    values["commands"] = _COMMANDS[language].format(**values)
    program = _PROGRAMS.get(language, "").format(**values)
    values["pack"] = _PACK.format(program=program, **values) if program else ""
    values["coordinators"] = _coordinators(language, folder.resolve())
    files = {**_FILES[language], "dag.py": _DAG, "README.md": _README}
    if whole_dag:
        from airflow_handoff._scaffold import native_starter

        values["build"] = native_starter.built(language, project, program)
        files = {**files, **native_starter.SOURCES[language], "README.md": native_starter.README}
        del files["dag.py"]
        files.pop("tasks.py", None)
    written = []
    for name, text in files.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text.format(**values), encoding="utf-8")
        written.append(path)
    if sdk is None and program:
        written += _copied(sdk_sources(language), folder / _OWN_SDK)
    return written


def _copied(sources: Path, target: Path) -> list[Path]:
    """Copy what building with an SDK needs: its code, not what was built or tested with it."""
    left_out = shutil.ignore_patterns("target", "tests", "examples", "*.md", "capabilities.*", "Cargo.lock")
    shutil.copytree(sources, target, ignore=left_out)
    return sorted(path for path in target.rglob("*") if path.is_file())


def _coordinators(language: str, folder: Path) -> str:
    """Return the value of ``[sdk] coordinators`` that runs the project where it lies."""
    name, keyword, place = _COORDINATORS[language]
    classpath = f"airflow_handoff.coordinators.{name}"
    return json.dumps({language: {"classpath": classpath, "kwargs": {keyword: str(folder / place)}}})
