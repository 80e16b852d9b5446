"""The project templates of ``handoff init`` for native Dags."""

from __future__ import annotations

from collections.abc import Mapping

_RUST = """use std::process::ExitCode;

use airflow_handoff_sdk::{{ApprovalPolicy, Context, Dag, TaskResult}};
use serde::Deserialize;

fn extract(ctx: &Context) -> TaskResult<Vec<i64>> {{
    let limit: i64 = ctx.param("limit")?;
    Ok((1..=limit).collect())
}}

#[derive(Deserialize)]
struct Rows {{
    rows: Vec<i64>,
}}

fn total(_: &Context, args: Rows) -> TaskResult<i64> {{
    Ok(args.rows.iter().sum())
}}

#[derive(Deserialize)]
struct Approved {{
    total: i64,
}}

fn publish(_: &Context, args: Approved) -> TaskResult<i64> {{
    tracing::info!(total = args.total, "published");
    Ok(args.total)
}}

fn main() -> ExitCode {{
    let dag = Dag::new("{project}").schedule("@daily").start_date("2026-01-01").param("limit", 3);
    let rows = dag.task("extract", extract).retries(2);
    let total = dag.task("total", total).arg("rows", rows);
    let approved = dag.approve_value("approve", total, ApprovalPolicy::new("Publish this total?"));
    dag.task("publish", publish).arg("total", approved);
    dag.run()
}}

#[cfg(test)]
mod tests {{
    use airflow_handoff_sdk::testing::TestContext;

    #[test]
    fn extracts_up_to_the_limit() {{
        let ctx = TestContext::new().param("limit", 2).build();
        assert_eq!(super::extract(&ctx).unwrap(), [1, 2]);
    }}
}}
"""
_GO = """package main

import (
	"log/slog"
	"os"
	"time"

	handoff "airflowhandoff"
)

func extract(ctx *handoff.Context) ([]int, error) {{
	var limit int
	err := ctx.Param("limit", &limit)
	rows := make([]int, limit)
	for n := range rows {{
		rows[n] = n + 1
	}}
	return rows, err
}}

func total(_ *handoff.Context, args struct{{ Rows []int }}) (int, error) {{
	sum := 0
	for _, row := range args.Rows {{
		sum += row
	}}
	return sum, nil
}}

func publish(_ *handoff.Context, args struct{{ Total int }}) (int, error) {{
	slog.Info("published", "total", args.Total)
	return args.Total, nil
}}

func main() {{
	dag := handoff.NewDag("{project}").Schedule("@daily").Param("limit", 3).
		StartDate(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
	rows := dag.Task("extract", handoff.Returning(extract)).Retries(2)
	total := dag.Task("total", handoff.Typed(total)).Arg("rows", rows)
	approved := dag.ApproveValue("approve", total, handoff.ApprovalPolicy{{Subject: "Publish this total?"}})
	dag.Task("publish", handoff.Typed(publish)).Arg("total", approved)
	os.Exit(dag.Run())
}}
"""
_GO_TEST = """package main

import (
	"slices"
	"testing"

	handoff "airflowhandoff"
)

func TestExtract(t *testing.T) {{
	ctx := handoff.NewTestContext(handoff.TestInputs{{Params: map[string]any{{"limit": 2}}}})
	if got, err := extract(ctx); err != nil || !slices.Equal(got, []int{{1, 2}}) {{
		t.Errorf("got %v, %v", got, err)
	}}
}}
"""
_PYTHON_TEST = """from airflow_handoff_sdk import TestContext
from main import extract


def test_extract():
    assert TestContext(params={{"limit": 2}}).run(extract) == [1, 2]
"""
_PYTHON = '''"""A native Dag, which runs in a Python environment without Airflow."""

import logging

from airflow_handoff_sdk import approval, dag, task

log = logging.getLogger(__name__)


@task(retries=2)
def extract(ctx):
    return list(range(1, ctx.params["limit"] + 1))


@task
def total(rows: list):
    return sum(rows)


@task
def publish(total: int):
    log.info("published", extra={{"total": total}})
    return total


@dag(dag_id="{project}", schedule="@daily", start_date="2026-01-01", params={{"limit": 3}})
def pipeline():
    publish(approval("approve", subject="Publish this total?", value=total(extract())))


pipeline()
'''
#: The files that replace those of the regular template. The main source file comes first.
SOURCES: Mapping[str, Mapping[str, str]] = {
    "rust": {"src/main.rs": _RUST},
    "go": {"main.go": _GO, "main_test.go": _GO_TEST},
    "python": {"main.py": _PYTHON, "test_tasks.py": _PYTHON_TEST},
}
#: The commands that pack the program into the Dags folder.
_PACK = """{program} --airflow-metadata > {project}.yaml
handoff bundle pack {program} --metadata {project}.yaml --source {source} --force -o dags/{project}"""
_BUILD: Mapping[str, str] = {
    "rust": "cargo build --release\n" + _PACK,
    "go": "CGO_ENABLED=0 go build -o {project} .\n" + _PACK,
    "python": "export PYTHONPATH=$(python -c "
    "'from airflow_handoff.sdk_path import python_sdk_path as p; print(p())')\n"
    "mkdir -p dags\npython -m airflow_handoff_sdk.pack main.py -o dags/{project}",
}
README = """# {project}

A native Dag in {title}, which needs no Airflow Dag file. Build it and pack it into the `dags` folder:

```shell
{build}
```

Run the unit test with `{test}`. To run the Dag locally and answer its approval in the terminal, use:

```shell
handoff test dags/{project} --interactive
```

To run it in Airflow 3.4 or later, use `dags` as the Dags folder (`AIRFLOW__CORE__DAGS_FOLDER`), and configure
a coordinator that parses the program and runs its tasks:

```ini
[sdk]
coordinators = {{"programs": {{"classpath": "airflow_handoff.coordinators.ExecutableCoordinator"}}}}
queue_to_coordinator = {{"programs": "programs"}}
```
"""


def built(language: str, project: str, program: str) -> str:
    """Return the commands that build a project and put its bundle into ``dags``."""
    source = next(iter(SOURCES[language]))
    return _BUILD[language].format(project=project, program=program, source=source)
