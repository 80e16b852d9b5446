"""Check the code blocks, commands and links in the README and docs."""

from __future__ import annotations

import ast
import configparser
import json
import re
import subprocess
import tomllib
from collections.abc import Iterator

import click
import pytest
import yaml
from tests.unit.code_blocks import FENCE, PAGES, ROOT, blocks

from airflow_handoff.cli import COMMANDS, handoff
from airflow_handoff.exceptions import EnvironmentUnfit

#: The guides of the SDKs have tests of their own, for their code.
GUIDES = sorted(ROOT.glob("sdks/*/README.md"))
READERS = {
    "json": json.loads,
    "yaml": lambda text: list(yaml.safe_load_all(text)),
    "toml": tomllib.loads,
    "ini": configparser.ConfigParser().read_string,
}


@pytest.mark.parametrize("source", list(blocks("python")))
def test_python_blocks_compile_and_their_imports_exist(source):
    """Every Python block is valid, and every name of ours that it imports is there."""
    tree = ast.parse(source)
    compile(tree, "block", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("airflow_handoff"):
            try:
                exec(ast.unparse(node), {})
            except EnvironmentUnfit as unfit:
                pytest.skip(str(unfit))


def test_the_dag_of_the_readme_parses():
    """The README's code creates a Dag with the expected tasks."""
    sources = [p.values[0] for p in blocks("python") if p.id.startswith("README")]
    namespace: dict[str, object] = {"__name__": "readme"}
    source = next(s for s in sources if "@dag" in s).replace("\nexpense()\n", "\nmade = expense()\n")
    exec(source, namespace)
    assert set(namespace["made"].task_ids) == {"approve", "pay"}


def test_readme_excerpts_are_current():
    """Its manifest and its matrix consist of lines of the real ones."""
    readme = (ROOT / "README.md").read_text()
    section = readme.partition("\n## Compatibility matrix\n")[2].partition("\n## ")[0]
    manifest = (ROOT / "sdks/go/capabilities.yaml").read_text()
    assert set(FENCE.search(section)[2].splitlines()) <= set(manifest.splitlines())
    rows = re.findall(r"^\|.*", section, re.MULTILINE)
    assert rows
    matrix = (ROOT / "docs/language-sdks/compatibility-matrix.md").read_text()
    unpadded_matrix = re.sub(r"-{3,}", "---", re.sub(r" +", " ", matrix))
    assert set(rows) <= set(unpadded_matrix.splitlines())


def shell_lines() -> Iterator[pytest.param]:
    """Yield each command of each shell block."""
    for block in blocks("shell", "bash", "console"):
        for line in block.values[0].replace("\\\n", " ").splitlines():
            command = line.strip().removeprefix("$ ")
            if command.split()[:1] and command.split()[0] in ("make", "handoff", "pip"):
                yield pytest.param(command, id=f"{block.id}: {command[:50]}")


@pytest.mark.parametrize("command", list(shell_lines()))
def test_the_commands_that_the_pages_show_exist(command):
    """Targets of make, sub-commands of ours and extras of the package are real."""
    words = command.split()
    if words[0] == "make":
        done = subprocess.run([*words[:1], "-n", *words[1:]], cwd=ROOT, capture_output=True, check=False)
        assert done.returncode == 0, f"no such target: {command}"
    elif words[0] == "handoff":
        sub = next((w for w in words[1:] if not w.startswith("-")), None)
        context = click.Context(handoff)
        assert sub is None or handoff.get_command(context, sub) is not None, f"no such command: {command}"
    else:
        extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
        for named in re.findall(r"(?:handoff|\.)\[(.*?)\]", command):
            assert set(named.split(",")) <= set(extras)


def test_the_readme_names_the_test_command():
    """The README mentions ``make test``."""
    assert "\nmake test\n" in (ROOT / "README.md").read_text()


def anchors(text: str) -> set[str]:
    """Return the anchors that GitHub and Sphinx give to the headings of a page."""
    text = re.sub(r"^(```+).*?^\1", "", text, flags=re.MULTILINE | re.DOTALL)
    words = (re.sub(r"[^\w\- ]", "", found.lower()) for found in re.findall(r"^#+ (.+)$", text, re.MULTILINE))
    return {found.strip().replace(" ", "-") for found in words}


@pytest.mark.parametrize("page", [*PAGES, *GUIDES], ids=lambda page: page.relative_to(ROOT).as_posix())
def test_links_resolve(page):
    """Relative links point to existing files and headings."""
    text = page.read_text()
    for target, anchor in re.findall(r"\]\(([^)#:\s]*)(?:#([\w-]+))?\)", text):
        named = page.parent / target if target else page
        assert named.exists(), target
        if anchor:
            assert anchor in anchors(named.read_text()), f"{target}#{anchor}"


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_pages_need_no_sphinx_to_be_read(page):
    """The pages must also render on GitHub."""
    if not page.stem.startswith("sdk-"):  # these begin as `handoff new-language` writes them
        assert (
            re.findall(
                r"\{(?:doc|ref|download)\}`|\{(?:literal)?include\}|:(?:class|func|meth|data):`",
                re.sub(r"(?s)```\{eval-rst.*?```", "", page.read_text()),
            )
            == []
        )


@pytest.mark.parametrize(
    ("kind", "source"), [pytest.param(k, *b.values, id=b.id) for k in READERS for b in blocks(k)]
)
def test_blocks_of_data_can_be_read(kind, source):
    """Each block parses in its declared format."""
    READERS[kind](source)


@pytest.mark.parametrize("name", list(COMMANDS))
def test_every_command_of_the_table_is_there(name):
    """Each entry of the table leads to a click command with a help text."""
    command = handoff.get_command(click.Context(handoff), name)
    assert isinstance(command, click.Command)
    assert command.help


def test_architecture_references_exist() -> None:
    """Every module and package in its tables exists."""
    page = (ROOT / "docs" / "contributing/architecture.md").read_text(encoding="utf-8")
    paths = re.findall(r"`([\w/]+(?:\.py|/))`", "".join(re.findall(r"^\|.*", page, re.MULTILINE)))
    assert len(paths) > 10
    assert [path for path in paths if not (ROOT / "provider" / "airflow_handoff" / path).exists()] == []


def test_index_lists_every_page():
    """Each page is in exactly one table of contents."""
    docs = ROOT / "docs"
    trees = re.findall(r"^```{toctree}\n(.*?)^```", (docs / "index.md").read_text(), re.M | re.S)
    entries = [line for tree in trees for line in tree.splitlines() if line and line[0] != ":"]
    listed = [page for entry in entries for page in docs.glob(f"{entry}.md")]
    assert sorted(listed) == sorted(docs.glob("[!_]*/*.md"))


def test_index_links_to_every_page():
    """GitHub renders no table of contents. The page of a new language is not linked automatically."""
    docs = ROOT / "docs"
    linked = {docs / target for target in re.findall(r"\]\(([^)#]+)\)", (docs / "index.md").read_text())}
    assert [page for page in set(docs.glob("[!_]*/*.md")) - linked if not page.match("sdk-*")] == []


@pytest.mark.parametrize(
    ("page", "terms"),
    [
        ("language-sdks/new-language.md", ["`since`", "`sdk_version`", "newest schema"]),
        ("reference/protocol.md", ["`debug`", "`info`", "`warning`", "`error`", "`critical`"]),
        ("reference/messages.md", ['| `kind` | `"literal"` |', '| `kind` | `"xcom"` |']),
    ],
    ids=["manifest", "log levels", "bindings"],
)
def test_the_author_of_an_sdk_finds_each_required_name(page, terms):
    text = (ROOT / "docs" / page).read_text(encoding="utf-8")
    assert [term for term in terms if term not in text] == []
