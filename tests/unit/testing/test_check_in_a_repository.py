"""``handoff check`` in a repository, without the packages and the configuration of its site."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner
from tests.unit.code_blocks import ROOT

from airflow_handoff.cli import handoff

pytestmark = [pytest.mark.compat, pytest.mark.slow]

HEADER = "from airflow.sdk import DAG, task\n"
SHARED = """
from airflow_handoff.operators.hitl import ApprovalOperator

def add_gate(name="approve", **arguments):
    return ApprovalOperator(task_id=name, subject="Pay?", assigned_users=["ada", "bob"], **arguments)
"""
PAYMENT = f"""{HEADER}from include.gates import add_gate
with DAG("payment"):
    add_gate() >> task(task_id="pay")(lambda: 1)()
"""
FACTORY = """
for name in [f"eu_{{number}}" for number in range(49)] + ["acme"]:
    with DAG(f"pay_{{name}}"):
        add_gate({arguments})
        task(task_id="pay")(lambda: 1)()
"""


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    folder = tmp_path / "handoff-hitl-demo"
    folder.mkdir()
    monkeypatch.chdir(folder)
    monkeypatch.setattr(sys, "path", list(sys.path))
    write("dags/plain.py", f"{HEADER}dag = DAG('plain')")


def write(name, text):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def check(*arguments):
    return CliRunner().invoke(handoff, ["check", *arguments])


@pytest.mark.parametrize(
    ("source", "code"),
    [
        ("from airflow.providers.absent.operators import Load", 0),
        ("import absent  # The whitlist.", 0),
        ("import unrelated_helper", 0),
        ("task.snowpark", 0),
        ("from airflow.providers import absent", 0),
        ("from gates.renamed import add_gate", 2),
        ("from gates import renamed", 2),
        ("try:\n    import absent\nexcept ImportError:\n    raise ImportError('Install it.')", 0),
        ("import absent\nfrom airflow_handoff.operators.hitl import ApprovalOperator", 2),
        ("import absent\nfrom airflow.providers.standard.operators import hitl", 2),
        ("import absent\nreview = task.approval(print)", 2),
        ("import gate_helper", 2),
        ("from include.gates import add_gate", 2),
        ("from airflow.sdk import Absent", 2),
        ("task.aproval", 2),
        ("1 / 0", 2),
    ],
)
def test_a_missing_module_is_a_warning_unless_the_file_may_have_a_request(source, code):
    write("include/gates.py", SHARED)
    write("dags/gates/payments.py", SHARED)
    write("dags/unrelated_helper.py", "import absent")
    write("dags/gate_helper.py", f"import absent{SHARED}")
    write("dags/load.py", HEADER + source)
    result = check("dags", "--quiet", "--allow-missing-modules")
    assert result.exit_code == code
    assert re.search(rf"dags/load.py:\d+: {'error' if code else 'warning'}", result.stderr)
    assert check("dags").exit_code == 2


def test_warnings_are_counted_and_in_the_json():
    write("dags/load.py", f"{HEADER}import absent")
    assert "Skipped 1 file with a missing module" in check("dags", "--allow-missing-modules").stdout
    report = json.loads(check("dags", "--allow-missing-modules", "--json").stdout)
    assert (report["errors"], [warning["file"] for warning in report["warnings"]]) == ([], ["dags/load.py"])


def test_the_error_names_the_folder_of_a_shared_module():
    write("plugins/site_gates.py", SHARED)
    write("dags/load.py", f"{HEADER}import site_gates")
    assert "Add the folder 'plugins' to PYTHONPATH" in check("dags").stderr


def test_a_dag_with_the_executor_of_another_site_is_checked():
    write("dags/pods.py", f"{HEADER}{SHARED}with DAG('pods'):\n    add_gate(executor='KubernetesExecutor')")
    result = check("dags")
    assert (result.exit_code, "pods.approve: ada or bob" in result.stdout) == (0, True)


def test_a_subfolder_is_loaded_as_part_of_the_dags_folder():
    write("dags/.airflowignore", "team/old.py\n")
    write("dags/team/old.py", f"{HEADER}1 / 0")
    write("dags/team/script.py", "1 / 0")
    write("dags/name.txt", "sales")
    read_name = "open(conf.get('core', 'dags_folder') + '/name.txt').read()"
    write("dags/team/new.py", f"{HEADER}from airflow.configuration import conf\ndag = DAG({read_name})")
    report = json.loads(check("dags/team", "--json").stdout)
    assert (report["dags"], report["errors"]) == (["sales"], [])


@pytest.mark.parametrize(
    ("arguments", "key"),
    [("", "findings"), ("f'approve_{name}'", "findings"), ("distinct_from='typo'", "errors")],
)
def test_the_mistake_of_a_factory_is_printed_once(arguments, key):
    write("dags/factory.py", HEADER + SHARED + FACTORY.format(arguments=arguments))
    (line,) = check("dags", "--quiet").output.splitlines()
    assert "The same in 49 other Dags" in line
    assert len(json.loads(check("dags", "--json").stdout)[key]) == 50


def test_different_mistakes_are_not_merged():
    calls = "add_gate('first'); add_gate('second')"
    write("dags/factory.py", HEADER + SHARED + FACTORY.replace("add_gate({arguments})", calls).format())
    assert len(check("dags", "--quiet").output.splitlines()) == 2


@pytest.mark.slow
def test_the_documented_hook_passes_and_then_finds_a_mistake_in_a_shared_module(tmp_path):
    guide = (ROOT / "docs/getting-started/checking.md").read_text()
    configuration = yaml.safe_load(re.search(r"(?s)# \.pre-commit-config.yaml\n(.*?)```", guide)[1])
    (hook,) = configuration["repos"][0]["hooks"]
    write("include/gates.py", SHARED)
    write("dags/payment.py", PAYMENT)
    write("dags/load.py", f"{HEADER}import airflow.providers.absent")
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    environment = {"PATH": path, "AIRFLOW_HOME": str(tmp_path / "home")}

    def run_hook():
        return subprocess.run(
            shlex.split(hook["entry"]), env=environment, capture_output=True, text=True, check=False
        )

    assert run_hook().returncode == 0
    write("include/gates.py", SHARED.replace('["ada", "bob"]', '"ada, bob"'))
    assert re.search(hook["files"], "include/gates.py")
    result = run_hook()
    assert (result.returncode, "comma-in-assignee" in result.stdout) == (1, True)
