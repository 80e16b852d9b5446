"""The project templates of ``handoff init``."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Mapping
from importlib.metadata import distribution  # noqa: TID251 - for Handoff's license, not for a version
from pathlib import Path

from airflow_handoff.exceptions import ConformanceError
from airflow_handoff.sdk_path import sdk_sources

_DAG = '''"""A Dag with a regular task and a task that is implemented by a separate {title} program."""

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
_PYTHON = '''"""A task that doubles the numbers that the task `values` returns."""

import logging

from airflow_handoff_sdk import Retry, task

log = logging.getLogger(__name__)


@task("{project}", "double")
def double(ctx):
    values = ctx.xcom.pull("values")
    if not values:
        raise Retry("the input is not ready", after=60)
    log.info("doubling", extra={{"count": len(values)}})
    return [2 * value for value in values]
'''
_PYTHON_TEST = """from airflow_handoff_sdk import TestContext
from tasks import double


def test_double():
    assert TestContext(xcoms={{"values": [1, 2, 3]}}).run(double) == [2, 4, 6]
"""
_RUST = """use std::process::ExitCode;
use std::time::Duration;

use airflow_handoff_sdk::{{Context, TaskError, TaskResult, Tasks}};

fn double(ctx: &Context) -> TaskResult<Vec<i64>> {{
    let Some(values) = ctx.xcom("values").get::<Vec<i64>>()? else {{
        return Err(TaskError::retry_after(Duration::from_secs(60), "the input is not ready"));
    }};
    tracing::info!(count = values.len(), "doubling");
    Ok(values.iter().map(|value| 2 * value).collect())
}}

fn main() -> ExitCode {{
    Tasks::new().task("{project}", "double", double).run()
}}

#[cfg(test)]
mod tests {{
    use airflow_handoff_sdk::testing::TestContext;

    #[test]
    fn doubles_the_values() {{
        let ctx = TestContext::new().xcom("values", [1, 2, 3]).build();
        assert_eq!(super::double(&ctx).unwrap(), [2, 4, 6]);
    }}
}}
"""
_CARGO = """[package]
name = "{project}"
version = "0.1.0"
edition = "2021"

[dependencies]
airflow-handoff-sdk = {{ path = "{sdk}" }}
serde = {{ version = "1", features = ["derive"] }}
serde_json = "1"
tracing = {{ version = "0.1", default-features = false, features = ["std"] }}
"""
_GO = """package main

import (
	"log/slog"
	"os"
	"time"

	handoff "airflowhandoff"
)

func double(ctx *handoff.Context) ([]int64, error) {{
	values, found, err := handoff.Pull[[]int64](ctx, "values", handoff.XComQuery{{}})
	if err != nil {{
		return nil, err
	}}
	if !found {{
		return nil, handoff.RetryAfter(time.Minute, "the input is not ready")
	}}
	slog.Info("doubling", "count", len(values))
	for index := range values {{
		values[index] *= 2
	}}
	return values, nil
}}

func main() {{
	os.Exit(handoff.New().Task("{project}", "double", handoff.Returning(double)).Run())
}}
"""
_GO_TEST = """package main

import (
	"slices"
	"testing"

	handoff "airflowhandoff"
)

func TestDouble(t *testing.T) {{
	ctx := handoff.NewTestContext(handoff.TestInputs{{XComs: map[string]any{{"values": []int{{1, 2, 3}}}}}})
	if got, err := double(ctx); err != nil || !slices.Equal(got, []int64{{2, 4, 6}}) {{
		t.Errorf("got %v, %v", got, err)
	}}
}}
"""
_README = """# {project}

A Dag with a task in {title}. Run the task locally, without Airflow:

```shell
{commands}
```

Run the unit test with `{test}`.

To run the task in Airflow, copy `dag.py` to the Dags folder.{pack}

In the worker's configuration, route the queue `{language}` to a coordinator:

```ini
[sdk]
coordinators = {coordinators}
queue_to_coordinator = {{"{language}": "{language}"}}
```

Check the configuration with `handoff doctor`.
"""
_TEST_COMMANDS = {"python": "pytest", "rust": "cargo test", "go": "go test"}
_COMMANDS: Mapping[str, str] = {
    "python": "export PYTHONPATH=$(python -c 'from airflow_handoff.sdk_path import python_sdk_path as p; print(p())')\n"
    "handoff run --task {project}.double --xcom 'values=[1, 2, 3]' --pass-env PYTHONPATH -- "
    "python -m airflow_handoff_sdk.run tasks.py",
    "rust": "cargo build\n"
    "handoff run --task {project}.double --xcom 'values=[1, 2, 3]' -- target/debug/{project}",
    "go": "CGO_ENABLED=0 go build -o {project} .\n"
    "handoff run --task {project}.double --xcom 'values=[1, 2, 3]' -- ./{project}",
}
_PACK = """ Then pack the program into a bundle:

```shell
{release}{program} --airflow-metadata > {project}.yaml
handoff bundle pack {program} --metadata {project}.yaml --force -o bundles/{project}
```"""
#: The executable to deploy, for compiled languages.
_PROGRAMS: Mapping[str, str] = {"rust": "target/release/{project}", "go": "./{project}"}
#: The coordinator class for each language, and the argument and path that locate the tasks.
_COORDINATORS: Mapping[str, tuple[str, str, str]] = {
    "python": ("PythonCoordinator", "module", "tasks.py"),
    "rust": ("ExecutableCoordinator", "executables_root", "bundles"),
    "go": ("GoCoordinator", "executables_root", "bundles"),
}
_FILES: Mapping[str, Mapping[str, str]] = {
    "python": {"tasks.py": _PYTHON, "test_tasks.py": _PYTHON_TEST},
    "rust": {"src/main.rs": _RUST, "Cargo.toml": _CARGO},
    "go": {"main.go": _GO, "main_test.go": _GO_TEST},
}
LANGUAGES = tuple(_FILES)
#: The location of the project's copy of the SDK, which is not published to a registry.
_OWN_SDK = "./sdk"


def write_starter(
    language: str, folder: Path, *, sdk: str | None = None, native_dag: bool = False
) -> list[Path]:
    """Write a working project to a new or empty folder and return its files.

    :param language: one of :data:`LANGUAGES`.
    :param sdk: the folder of the SDK to build with. By default, the project gets its own copy.
    :param native_dag: whether to create a native Dag, which has no Python Dag file.
    :raises ConformanceError: for an unknown language, a non-empty folder or an invalid name.
    """
    if language in ("java", "typescript"):
        raise ConformanceError(
            f"Handoff has no template for {language}, which uses Airflow's own SDK. "
            f"Follow the guide in docs/language-sdks/sdk-{language}.md."
        )
    if language not in _FILES:
        raise ConformanceError(f"There is no SDK for {language!r}. The languages are: {', '.join(LANGUAGES)}")
    project = folder.resolve().name.replace("-", "_")
    if not project.isidentifier() or not project.isascii():
        raise ConformanceError(
            f"{folder}: the folder name becomes the Dag ID, so it must consist of ASCII letters, digits, "
            "dashes and underscores, and must not start with a digit."
        )
    if folder.exists() and any(folder.iterdir()):
        raise ConformanceError(f"{folder} is not empty. Choose a new folder.")
    values = {
        "project": project,
        "language": language,
        "title": language.capitalize(),
        "sdk": sdk or _OWN_SDK,
        "test": _TEST_COMMANDS[language],
    }
    values["commands"] = _COMMANDS[language].format(**values)
    program = _PROGRAMS.get(language, "").format(**values)
    values["release"] = "cargo build --release\n" if language == "rust" else ""
    values["pack"] = _PACK.format(program=program, **values) if program else ""
    values["coordinators"] = _coordinators(language, folder.resolve())
    files = {**_FILES[language], "dag.py": _DAG, "README.md": _README}
    if native_dag:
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
    if language == "go":
        written += write_go_module(folder, project, values["sdk"])
    if sdk is None and program:
        written += _copied(sdk_sources(language), folder / _OWN_SDK)
    return written


def write_go_module(folder: Path, project: str, sdk: str | Path) -> list[Path]:
    """Write a ``go.mod`` and ``go.sum`` that use the SDK in the folder ``sdk``, and return their paths."""
    sources = sdk_sources("go")
    dependencies = re.findall(r"(\S+ v\d\S+)", (sources / "go.mod").read_text(encoding="utf-8"))
    indirect = "".join(f"\t{dependency} // indirect\n" for dependency in sorted(dependencies))
    # The module path has a prefix because Go reserves some names, such as "go".
    (folder / "go.mod").write_text(
        f"module tasks/{project}\n\ngo 1.22\n\nrequire airflowhandoff v0.2.0\n\n"
        f"require (\n{indirect})\n\nreplace airflowhandoff => {sdk}\n",
        encoding="utf-8",
    )
    return [folder / "go.mod", shutil.copyfile(sources / "go.sum", folder / "go.sum")]


def _copied(sources: Path, target: Path) -> list[Path]:
    """Copy the sources of an SDK and its license, without its tests and build output."""
    ignored = shutil.ignore_patterns(
        "target", "tests", "*_test.go", "examples", "*.md", "capabilities.*", "Cargo.lock"
    )
    shutil.copytree(sources, target, ignore=ignored)
    for name in ("LICENSE", "NOTICE"):
        text = distribution("airflow-provider-handoff").read_text(f"licenses/{name}")
        if text is not None:  # A repackaged installation may keep its licenses elsewhere.
            (target / name).write_text(text, encoding="utf-8")
    return sorted(path for path in target.rglob("*") if path.is_file())


def _coordinators(language: str, folder: Path) -> str:
    """Return the value of ``[sdk] coordinators`` that runs the project from its folder."""
    name, keyword, path = _COORDINATORS[language]
    classpath = f"airflow_handoff.coordinators.{name}"
    kwargs = {keyword: str(folder / path), "strict_options": True}
    return json.dumps({language: {"classpath": classpath, "kwargs": kwargs}})
