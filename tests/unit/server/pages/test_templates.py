"""An undefined name is an error, so each branch of a template may use only what its page has."""

from __future__ import annotations

from collections.abc import Collection, Iterator

import jinja2
import pytest
from jinja2 import meta, nodes

from airflow_handoff.server.pages import html
from airflow_handoff.server.pages.request.content import Content
from airflow_handoff.server.pages.request.page import (
    ClosedPage,
    OutcomePage,
    PendingPage,
    SummaryPage,
    Target,
)
from airflow_handoff.server.pages.table.summary import Summary, TableSummary

ENVIRONMENT = html._get_jinja_environment()
PAGES = [PendingPage, SummaryPage, ClosedPage, OutcomePage]
#: What each of these pages gets beside ``page``.
CONTEXT = {"home", "airflow", "version", "formats", "reloadable", "mark_changes", "page_state"}


def parse(name: str) -> nodes.Template:
    """Return the syntax tree of a template."""
    assert ENVIRONMENT.loader
    return ENVIRONMENT.parse(ENVIRONMENT.loader.get_source(ENVIRONMENT, name)[0])


def iter_macros(tree: nodes.Template, names: Collection[object]) -> Iterator[nodes.Node]:
    """Yield these macros of a template, and those that they call."""
    uncalled = {macro.name: macro for macro in tree.find_all(nodes.Macro)}
    waiting = [str(name) for name in names]
    while waiting:
        if macro := uncalled.pop(waiting.pop(), None):
            yield macro
            waiting += [name.name for name in macro.find_all(nodes.Name)]


def iter_code(name: str) -> Iterator[nodes.Node]:
    """Yield a template, and all that it extends, includes or imports."""
    tree = parse(name)
    yield tree
    for reference in tree.find_all((nodes.Extends, nodes.Include, nodes.Import)):
        yield from iter_code(reference.template.as_const())  # type: ignore[attr-defined]
    for imported in tree.find_all(nodes.FromImport):
        yield from iter_macros(parse(imported.template.as_const()), imported.names)


def format_path(node: nodes.Node) -> str:
    """Return an expression such as ``page.content``, or else an empty string."""
    if isinstance(node, nodes.Getattr):
        return f"{format_path(node.node)}.{node.attr}"
    return node.name if isinstance(node, nodes.Name) else ""


@pytest.mark.parametrize("page_class", PAGES)
def test_templates_read_only_the_fields_of_their_page(page_class):
    """This covers the branches that no other test renders."""
    classes = {
        "page": page_class,
        "page.content": Content,
        "page.target": Target,
        "summary": Summary,
        "summary.table": TableSummary,
    }
    unknown = {
        format_path(node)
        for code in iter_code(page_class.template)
        for node in code.find_all(nodes.Getattr)
        if (owner := classes.get(format_path(node.node)))
        and node.attr not in {*dir(owner), *getattr(owner, "__dataclass_fields__", ())}
    }
    assert not unknown


@pytest.mark.parametrize("page_class", PAGES)
def test_templates_read_only_variables_that_are_set(page_class):
    """An included template sees the variables of the one that includes it."""
    trees = [code for code in iter_code(page_class.template) if isinstance(code, nodes.Template)]
    used = set().union(*map(meta.find_undeclared_variables, trees))
    defined = {name.name for tree in trees for name in tree.find_all(nodes.Name) if name.ctx != "load"}
    defined |= {macro.name for tree in trees for macro in tree.find_all(nodes.Macro)}
    defined |= {node.target for tree in trees for node in tree.find_all(nodes.Import)}
    imported = {
        str(name) for tree in trees for node in tree.find_all(nodes.FromImport) for name in node.names
    }
    assert used <= CONTEXT | defined | imported


def test_a_misspelled_name_is_an_error():
    """Otherwise it would be rendered as nothing."""
    with pytest.raises(jinja2.UndefinedError):
        html.render_template("badge.svg", count={"totl": 1})
