"""Create, build and deploy native Dags as their authors do, including their usual mistakes."""

from __future__ import annotations

import json
import re
import shutil
import subprocess

import pytest
from dev.node import NODE
from dev.receivers import build_smtp_environment, run_mail_server
from dev.stack import NEWEST, Stack
from tests.runtimes import native
from tests.system.conftest import Run
from tests.system.coordinator_settings import SOURCES
from tests.system.email_answers import approve_by_email
from tests.system.keys import LINK_KEY
from tests.system.languages import write_jar
from tests.unit.bundles.artifacts import layout_bundle

pytestmark = [pytest.mark.full, pytest.mark.needs("postgresql")]

PROGRAMS = SOURCES / "deployed"
SCHEMA = "2026-10-30"


@pytest.fixture(scope="module")
def work(tmp_path_factory):
    """The folder that contains the projects and the Dags folder."""
    folder = tmp_path_factory.mktemp("native")
    (folder / "dags").mkdir()
    shutil.copy(PROGRAMS / "python_dags.py", folder / "dags")
    return folder


@pytest.fixture(scope="module")
def smtp():
    """The port of a mail server, and the emails that it receives."""
    with run_mail_server() as server:
        yield server


@pytest.fixture(scope="module")
def airflow(work, smtp):
    """An Airflow with Handoff's executable, Node.js and Java coordinators."""
    options = {
        "programs": ("Executable", {}),
        "node": ("Node", {"node_executable": str(NODE)}),
        "java": ("Java", {"jvm_args": [f"-Dprogram={work / 'java.sh'}"]}),
    }
    coordinators = {
        name: {"classpath": f"airflow_handoff.coordinators.{kind}Coordinator", "kwargs": kwargs}
        for name, (kind, kwargs) in options.items()
    }
    env = {
        **build_smtp_environment(smtp[0]),
        "AIRFLOW__SDK__COORDINATORS": json.dumps(coordinators),
        "AIRFLOW__SDK__QUEUE_TO_COORDINATOR": json.dumps({name: name for name in options}),
        "AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY,
    }
    with Stack(NEWEST, work / "dags", database="postgresql", env=env) as stack:
        yield stack


class Project:
    """A project from ``handoff init``."""

    def __init__(self, airflow, work, language, name):
        self.airflow, self.name, self.folder = airflow, name, work / name
        subprocess.run(["handoff", "init", language, name, "--dag"], cwd=work, env=airflow.env, check=True)
        self.commands = re.search(r"```shell\n(.*?)```", (self.folder / "README.md").read_text(), re.DOTALL)[
            1
        ]
        self.source = self.folder / {"go": "main.go", "rust": "src/main.rs"}[language]
        self.deployed = work / "dags" / name

    def edit(self, old, new):
        """Change the source."""
        assert old in self.source.read_text()
        self.source.write_text(self.source.read_text().replace(old, new))

    def build(self):
        """Run the README's commands."""
        command = ["bash", "-ec", self.commands]
        return subprocess.run(
            command, cwd=self.folder, env=self.airflow.env, capture_output=True, text=True, check=False
        )

    def deploy(self):
        """Build the program, and deliver it without the execute bit, as an object store does."""
        result = self.build()
        assert result.returncode == 0, result.stderr
        shutil.copyfile(self.folder / "dags" / self.name, self.folder / "upload").replace(self.deployed)


def start(airflow, dag_id):
    """Trigger a Dag once it is active."""
    airflow.until(f"the Dag {dag_id}", lambda: dag_id in listed(airflow))
    return Run(airflow, dag_id, airflow.trigger(dag_id))


def listed(airflow):
    """Return the IDs of the active Dags."""
    return {dag["dag_id"] for dag in airflow.get("dags")["dags"]}


def errors(project):
    """Return the import errors of a project's program."""
    found = project.airflow.get("importErrors")["import_errors"]
    return "\n".join(error["stack_trace"] for error in found if error["filename"].startswith(project.name))


@pytest.fixture(scope="module")
def generator(airflow, work):
    """A deployed Go program that generates Dags from a configuration file."""
    project = Project(airflow, work, "go", "generator")
    shutil.copy(PROGRAMS / "main.go", project.source)
    project.edit("var config string", f'var config = "{work / "config"}"')
    project.deploy()
    return project


@pytest.fixture(scope="module")
def rust(airflow, work):
    """A deployed Rust program, built twice with the README's commands."""
    project = Project(airflow, work, "rust", "books")
    assert project.build().returncode == 0
    assert (project.folder / "target" / "release" / "books").is_file()
    shutil.copy(PROGRAMS / "main.rs", project.source)
    project.deploy()
    return project


def test_reminder_and_escalation(airflow, generator, smtp):
    """The assignee is reminded, and the user of the escalation step approves by email."""
    run, emails = start(airflow, "escalating"), smtp[1]
    (escalation, *_) = airflow.until("the escalation", lambda: [one for one in emails if "bob@" in one["To"]])
    assert any("alice@" in one["To"] and "Reminder" in one["Subject"] for one in emails)
    run.wait_settled()
    approve_by_email(airflow, escalation)
    assert run.wait_run() == "success", run.describe()
    assert run.xcom("pay") == "done"


def test_generated_dag_runs_next_to_invalid_ones(airflow, work, generator):
    """The Dags are added after packing. Their import error lasts until they are fixed."""
    (work / "config").write_text("north=@daily\nswapped=6 30 * * *\nwords=every day at six am")
    generator.deployed.touch()
    run = start(airflow, "north")
    assert run.wait_run() == "success", run.describe()
    assert run.xcom("load") == "done"
    # Airflow finds a new file when it refreshes the Dag bundle, which is also when it cleans up errors.
    (work / "dags" / "marker.py").write_text("from airflow.sdk import DAG\ndag = DAG('marker')")
    airflow.wait_dag("marker")
    assert re.findall(r"main\.go:\d+: .*?(swapped|words|north)", errors(generator)) == ["swapped", "words"]
    assert listed(airflow) & {"north", "swapped", "words"} == {"north"}

    (work / "config").write_text("north=@daily\nswapped=30 6 * * *")
    generator.deployed.touch()
    airflow.wait_dag("swapped")
    assert not errors(generator)


def test_answer_survives_a_reworded_question(airflow, work):
    """The task continues with the question that was answered."""
    project = Project(airflow, work, "go", "sales")
    project.deploy()
    run = start(airflow, "sales")
    run.wait_tasks({"approve": airflow.suspended_state})
    project.edit("Publish this", "Release this")
    project.deploy()
    assert run.answer("approve", "Approve").status_code == 200
    assert run.wait_run() == "success", run.describe()
    assert (run.states()["publish"], run.xcom("publish")) == ("success", 6)


def test_outlet_triggers_a_python_dag(airflow, rust):
    """Airflow removes the trailing slash from the URI in both Dags."""
    airflow.wait_dag("consumer")
    run = start(airflow, "producer")
    assert run.wait_run() == "success", run.describe()
    airflow.until("the consumer", lambda: airflow.get("dags/consumer/dagRuns", state="success")["dag_runs"])
    assert airflow.get("assets")["total_entries"] == 1


def test_dates_use_the_time_zone_of_the_dag(airflow, rust):
    """The first day is scheduled, and a date that does not exist is an import error."""
    error = airflow.until("the import error", lambda: errors(rust))
    assert re.search(r"main\.rs:\d+.*start_date.*february", error)
    assert airflow.get("dags/berlin")["next_dagrun_logical_date"] == "2036-12-31T23:00:00Z"
    assert "february" not in listed(airflow)


def test_errors_are_deleted_with_their_program(airflow, rust):
    """This test removes the Rust program, so it is the last one to use it."""
    airflow.until("the import error", lambda: errors(rust))
    rust.deployed.unlink()
    airflow.until("the error to be deleted", lambda: not errors(rust))
    assert "berlin" not in listed(airflow)


@pytest.mark.parametrize("language", ["node", "java"])
def test_node_and_java_dags_run(airflow, work, language):
    """Node.js and the JVM load the bundles, which delegate the protocol to a stand-in for their SDKs."""
    from airflow.sdk import DAG, BaseOperator

    with DAG(language) as dag:
        BaseOperator(task_id="load", queue=language)
    program = native.launcher(work / f"{language}.py", [native.entry(dag)])
    if language == "node":
        code = f"(await import('child_process')).execFileSync('{program}', process.argv.slice(2));"
        manifest = {
            "airflow_bundle_metadata_version": "1.0",
            "sdk": {"supervisor_schema_version": SCHEMA},
            "task_handlers": {},
        }
        (bundle := work / "x.min.mjs").write_bytes(layout_bundle(manifest, {}, code.encode()))
    else:
        subprocess.run(["javac", "-d", work, PROGRAMS / "Main.java"], check=True)
        attributes = f"Main-Class: Main\r\nAirflow-Supervisor-Schema-Version: {SCHEMA}"
        write_jar(bundle := work / "x.jar", attributes, [work / "Main.class"])
    bundle.replace(work / "dags" / bundle.name)
    run = start(airflow, language)
    assert run.wait_run() == "success", run.describe()
    assert run.xcom("load")["argv"] == []


def test_plain_command_is_reported_as_lacking_an_sdk(airflow, work):
    """The advice is the same whether it exits or reaches the startup timeout while its output is logged."""
    (work / "plain").write_text("#!/bin/sh\nseq 100000\nexit\n")
    sdk = {"language": "sh", "version": "1", "supervisor_schema_version": "2026-06-16"}
    manifest = {
        "airflow_bundle_metadata_version": "1.0",
        "sdk": sdk,
        "dags": {"plain_command": {"tasks": ["count"]}},
    }
    (work / "plain.yaml").write_text(json.dumps(manifest))
    pack = ["handoff", "bundle", "pack", "plain", "--metadata", "plain.yaml", "-o", "dags/plain"]
    subprocess.run(pack, cwd=work, env=airflow.env, check=True)
    run = start(airflow, "plain_command")
    assert run.wait_run() == "failed"
    assert re.search("connect.*uses an Airflow language SDK", run.task_log("count"))
