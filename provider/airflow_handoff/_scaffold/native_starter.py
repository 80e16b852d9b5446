"""A starter project that is a whole Dag in another language."""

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

fn total(_: &Context, given: Rows) -> TaskResult<i64> {{
    Ok(given.rows.iter().sum())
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
"""
_GO = """package main

import (
	"fmt"
	"os"
	"time"

	handoff "airflowhandoff"
)

func extract(ctx *handoff.Context) (any, error) {{
	var limit int
	err := ctx.Param("limit", &limit)
	rows := make([]int, limit)
	for n := range rows {{
		rows[n] = n + 1
	}}
	return rows, err
}}

type given struct{{ Rows []int }}

func total(_ *handoff.Context, given given) (any, error) {{
	sum := 0
	for _, row := range given.Rows {{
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
	rows := dag.Task("extract", extract).Retries(2)
	total := dag.Task("total", handoff.WithArguments(total, given{{}})).Arg("rows", rows)
	approved := dag.Approval("approve", question).After(total)
	dag.Task("publish", publish).After(approved)
	os.Exit(dag.Run())
}}
"""
_PYTHON = '''"""A whole Dag; the Python that runs it needs no Airflow."""

import logging

from airflow_handoff_sdk import ask_human, dag, task

log = logging.getLogger(__name__)


@dag(schedule="@daily", start_date="2026-01-01", params={{"limit": 3}})
def {project}():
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

    total(extract()) >> approve() >> publish()


{project}()
'''
#: What takes the place of the functions of a starter project, by its language.
SOURCES: Mapping[str, Mapping[str, str]] = {
    "rust": {"src/main.rs": _RUST},
    "go": {"main.go": _GO},
    "python": {"main.py": _PYTHON},
}
#: What makes the program; the last line of each puts the bundle where Airflow looks for Dags.
_PACK = """{program} --airflow-metadata > {project}.yaml
handoff bundle pack {program} --metadata {project}.yaml --source {source} -o dags/{project}"""
_BUILD: Mapping[str, str] = {
    "rust": "cargo build\n" + _PACK,
    "go": "CGO_ENABLED=0 go build -o {project} .\n" + _PACK,
    "python": "export PYTHONPATH=$(python -c "
    "'from airflow_handoff.sdk_path import python_sdk_path as p; print(p())')\n"
    "mkdir -p dags\npython -m airflow_handoff_sdk.pack main.py -o dags/{project}",
}
README = """# {project}

A whole Dag in {title}: no Python file speaks for it. Build it, and put it into a folder of Dags:

```shell
{build}
```

Run it here and now; the question is answered in the terminal:

```shell
handoff test dags/{project} --interactive
```

Airflow 3.4 or later finds it in `dags`, where that is its Dags folder (`AIRFLOW__CORE__DAGS_FOLDER`). Its
configuration says who asks programs for their Dags, and runs their tasks:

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
