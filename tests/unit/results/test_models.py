"""Downstream tasks can read the models of a mapped task, whose operator their process never creates."""

import importlib
import sys

import pytest

from airflow_handoff.compat.versions import HAS_SDK_SERDE

DAG_FILE = """
from dataclasses import dataclass
from airflow.sdk import DAG, task
from pydantic import BaseModel

class Row(BaseModel):
    number: str

@dataclass
class Line:
    number: str

with DAG("refunds") as dag:
    @task.{decorator}
    def review(number) -> {returns}: ...

    review{override}.expand(number=["R-1"])
"""


@pytest.mark.parametrize(
    ("decorator", "returns", "override", "model"),
    [
        ("approval", "Row", "", "Row"),
        ("approval(row_key='number')", "list[Row]", "", "Row"),
        ("approval(edit=True)", "list[Line]", "", "Line"),
        ("approval", "list[Row]", ".override(row_key='number')", "Row"),
        ("hitl_entry(form=Row)", "None", "", "Row"),
        ("hitl(form=Row, options=['A'])", "None", "", "Row"),
    ],
)
def test_parsing_the_dag_allows_its_models(
    tmp_path, monkeypatch, request, decorator, returns, override, model
):
    """A value that the task has stored is read back as an instance."""
    serde = importlib.import_module("airflow.sdk.serde" if HAS_SDK_SERDE else "airflow.serialization.serde")
    monkeypatch.setattr(serde, "_extra_allowed", set(serde._extra_allowed))
    source = DAG_FILE.format(decorator=decorator, returns=returns, override=override)
    (tmp_path / "mapped_refunds.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    request.addfinalizer(lambda: sys.modules.pop("mapped_refunds"))
    module = importlib.import_module("mapped_refunds")
    value = getattr(module, model)(number="R-1")
    stored = serde.serialize(value)
    with pytest.raises(ImportError, match="allow list"):
        serde.deserialize(stored)
    module.dag.resolve_template_files()  # As Airflow does when it loads a Dag.
    assert serde.deserialize(stored) == value
