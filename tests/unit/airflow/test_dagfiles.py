"""Dag files are imported for tests and checks as they are in Airflow."""

from __future__ import annotations

import sys

import pytest

from airflow_handoff._airflow.inprocess import DagFileUnreadable, load_dags

pytestmark = pytest.mark.compat
DAG_FILE = "from airflow.sdk import DAG\nfrom {module} import NAME\ndag = DAG(NAME)\n"


@pytest.fixture
def write(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))

    def write_file(name, text):
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    return write_file


def test_each_folder_has_its_own_modules(write):
    for name in ("sales", "payroll"):
        write(f"{name}/shared_names.py", f"NAME = {name!r}")
        assert list(load_dags(write(f"{name}/dag.py", DAG_FILE.format(module="shared_names")))) == [name]


@pytest.mark.parametrize("folder", ["dags", "pipelines"])
def test_a_dag_in_a_subfolder_imports_from_the_dags_folder(write, tmp_path, monkeypatch, folder):
    monkeypatch.setenv("AIRFLOW__CORE__DAGS_FOLDER", str(tmp_path / "pipelines"))
    write(f"{folder}/{folder}_lib/names.py", "NAME = 'sales'")
    path = write(f"{folder}/team/dag.py", DAG_FILE.format(module=f"{folder}_lib.names"))
    assert list(load_dags(path)) == ["sales"]


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("BusinessHours(timezone='Berlin')", "Berlin"),
        ("ApprovalOperator(task_id='ask', subject='Pay?', on_reject='stop')", "on_reject"),
        ("def broken(:", "SyntaxError"),
        ("import broken_helper", r"ZeroDivisionError.*broken_helper\.py:1"),
    ],
)
def test_an_import_error_has_its_cause_file_and_line(write, statement, expected):
    write("broken_helper.py", "1 / 0")
    path = write("dag.py", f"from airflow_handoff.operators.hitl import *\n{statement}\n")
    with pytest.raises(DagFileUnreadable, match=rf"(?s)dag\.py cannot be imported: line 2: .*{expected}"):
        load_dags(path)
