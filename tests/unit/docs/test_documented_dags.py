"""The Dags in the README and the manual load as in Airflow, and ``handoff check`` finds nothing in them."""

from __future__ import annotations

import re
import sys

import pytest
from airflow.sdk import DAG
from tests.unit.code_blocks import PAGES, ROOT, blocks

from airflow_handoff.testing.report import check_paths

pytestmark = pytest.mark.slow

#: A decorated function is a Dag only if it is called.
COMPLETE_DAG = re.compile(r"^with DAG\(|^@dag.*^\w+\(\)$", re.MULTILINE | re.DOTALL)
DAGS = [block for block in blocks("python") if COMPLETE_DAG.search(block.values[0])]
EXCERPT = re.compile(
    r"<!-- example_dags/(policy_\w+)\.py: \w+ -->\n```python\n(.*?)^```", re.MULTILINE | re.DOTALL
)
#: The deliberate mistakes, by the first line of their block.
MISTAKES = {"# dags/payments.py": ["runs-after-rejection"]}


@pytest.fixture
def check_source(tmp_path, monkeypatch):
    """A function that returns the report for a Dag file."""
    monkeypatch.setattr(sys, "path", list(sys.path))

    def check(source):
        (tmp_path / "example.py").write_text(source)
        return check_paths([tmp_path / "example.py"], [])

    return check


@pytest.mark.parametrize("source", DAGS)
def test_complete_dag_has_only_its_deliberate_mistakes(check_source, source):
    """Each is checked alone, because several share an ID."""
    report = check_source(source)
    assert report.errors == []
    assert [finding.name for finding in report.findings] == MISTAKES.get(source.splitlines()[0], [])


def test_readme_shows_the_real_explanation(check_source):
    """It is that of its first Dag."""
    source = next(block.values[0] for block in DAGS if block.id.startswith("README"))
    (explanation,) = check_source(source).explanations
    assert str(explanation) in (ROOT / "README.md").read_text()


@pytest.mark.parametrize(
    "page", [page for page in PAGES if EXCERPT.search(page.read_text())], ids=lambda page: page.name
)
def test_excerpts_of_policies_are_valid_by_themselves(page):
    """A reader pastes them into a Dag, and has only a notifier of their own."""
    excerpts = EXCERPT.findall(page.read_text())
    names = {"__name__": "pasted", "notifier": lambda context: None}
    # Different example Dags can use the same task ID.
    for example in dict(excerpts):
        with DAG(example) as dag:
            exec("\n".join(source for name, source in excerpts if name == example), names)
        dag.resolve_template_files()
        assert dag.tasks
