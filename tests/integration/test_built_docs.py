"""The docs build without warnings, their search finds the right pages, and the README's Go example runs."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest
from dev.node import NODE
from dev.stack import ROOT
from tests.system.languages import available, run, tool

pytestmark = pytest.mark.slow

#: The browser globals that Sphinx's search scripts use while loading and ranking.
BROWSER = """
globalThis.window = globalThis;
const SPHINX_HIGHLIGHT_ENABLED = false, _ready = () => {}, _ = (text) => text;
const document = {getElementById: () => null};
"""


@pytest.fixture(scope="module")
def search_engine(tmp_path_factory):
    """The JavaScript and index that the built site's search page loads."""
    site = tmp_path_factory.mktemp("docs")
    subprocess.run([sys.executable, "-m", "sphinx", "-W", "-q", ROOT / "docs", site], check=True)
    scripts = ("_static/language_data.js", "_static/searchtools.js", "_static/ranking.js", "searchindex.js")
    return BROWSER + ";\n".join((site / name).read_text(encoding="utf-8") for name in scripts)


@pytest.mark.parametrize(
    ("query", "page"),
    [
        ("human-in-the-loop", "hitl/operators"),
        ("multiple approvers", "hitl/who-decides"),
        ("revoke link", "hitl/notifications"),
        ("rotate key", "hitl/notifications"),
        ("native Dag", "language-sdks/native-dags"),
        ("deferrable", "reference/versions"),
    ],
)
def test_first_search_result(search_engine, query, page):
    """Sphinx sorts results in ascending order and displays the last one first."""
    search = f";console.log(Search._performSearch(...Search._parseQuery({query!r})).pop()[0])"
    assert subprocess.check_output([NODE], input=search_engine + search, encoding="utf-8").strip() == page


def test_go_example_in_the_readme(tmp_path):
    """The task works in a new starter project."""
    available(lambda: tool("go"))
    handoff, project = [sys.executable, "-m", "airflow_handoff.cli"], tmp_path / "numbers"
    run([*handoff, "init", "go", "numbers"], tmp_path)
    (source,) = re.findall(r"```go\n(.*?)```", (ROOT / "README.md").read_text(encoding="utf-8"), re.S)
    main = (project / "main.go").read_text().partition("func main")[2]
    header = 'package main\nimport "errors"\nimport "os"\nimport handoff "airflowhandoff"\n'
    (project / "main.go").write_text(f"{header}{source}func main{main}")
    run(["go", "test", "."], project, CGO_ENABLED="0")
    run(["go", "build", "-o", "numbers", "."], project, CGO_ENABLED="0")
    arguments = ["--task", "numbers.double", "--xcom", "values=[1, 2, 3]", "--", "./numbers"]
    assert "return_value: [2, 4, 6]" in run([*handoff, "run", *arguments], project)
