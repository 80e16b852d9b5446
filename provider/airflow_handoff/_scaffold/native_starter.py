"""The project templates of ``handoff init`` for native Dags."""

from __future__ import annotations

from collections.abc import Mapping

_RUST = """use std::process::ExitCode;

use airflow_handoff_sdk::{{Context, Dag, Question, TaskResult}};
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

fn question(ctx: &Context) -> TaskResult<Question> {{
    let total: i64 = ctx.xcom("total").get()?.unwrap_or_default();
    Ok(Question::new(format!("Publish {{total}}?")))
}}

fn publish(_: &Context) -> TaskResult<()> {{
    tracing::info!("published");
    Ok(())
}}

fn main() -> ExitCode {{
    let dag = Dag::new("{project}").schedule("@daily").start_date("2026-01-01").param("limit", 3);
    let rows = dag.task("extract", extract).retries(2);
    let total = dag.task("total", total).arg("rows", rows);
    let approved = dag.approval("approve", question).after(total);
    dag.task("publish", publish).after(approved);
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
	"fmt"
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

func question(ctx *handoff.Context) (handoff.Question, error) {{
	var total int
	_, err := ctx.XComInto("total", &total)
	return handoff.Question{{Subject: fmt.Sprintf("Publish %d?", total)}}, err
}}

func publish(*handoff.Context) (any, error) {{
	handoff.Logger("{project}").Info("published")
	return nil, nil
}}

func main() {{
	dag := handoff.NewDag("{project}").Schedule("@daily").Param("limit", 3).
		StartDate(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
	rows := dag.Task("extract", handoff.Returning(extract)).Retries(2)
	total := dag.Task("total", handoff.Typed(total)).Arg("rows", rows)
	approved := dag.Approval("approve", question).After(total)
	dag.Task("publish", publish).After(approved)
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

from airflow_handoff_sdk import ask_human, dag, task

log = logging.getLogger(__name__)


@task(retries=2)
def extract(ctx):
    return list(range(1, ctx.params["limit"] + 1))


@task
def total(rows: list):
    return sum(rows)


@task.branch
def approve(ctx):
    answer = ask_human(f"Publish {{ctx.xcom.pull('total')}}?", ["Approve", "Reject"])
    return ["publish"] if answer.choice == "Approve" else []


@task
def publish():
    log.info("published")


@dag(dag_id="{project}", schedule="@daily", start_date="2026-01-01", params={{"limit": 3}})
def pipeline():
    total(extract()) >> approve() >> publish()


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
