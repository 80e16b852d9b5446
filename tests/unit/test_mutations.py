"""The mutations that judge the generated test still apply to the provider."""

from __future__ import annotations

import ast

import pytest
from scripts.mutations import MUTATIONS, PACKAGE, locate, mutate


@pytest.mark.parametrize("name", MUTATIONS)
def test_a_mutation_changes_one_place_and_is_valid_python(name):
    """If this fails after a refactoring, update the pattern in ``scripts/mutations.py``."""
    pattern, replacement = MUTATIONS[name]
    source = locate(pattern).read_text()
    assert ast.dump(ast.parse(source.replace(pattern, replacement))) != ast.dump(ast.parse(source))


def test_only_the_copy_is_changed(tmp_path):
    """The work tree keeps the original line."""
    name, (pattern, _) = next(iter(MUTATIONS.items()))
    changed = mutate(name, tmp_path)
    assert pattern not in changed.read_text()
    assert pattern in (PACKAGE.parent / changed.relative_to(tmp_path)).read_text()
