"""The deliberate bugs of ``make model-mutations`` follow the source and the tests."""

from __future__ import annotations

from scripts.mutations import CI_TESTS, MUTATIONS, PACKAGE, ROOT, TESTS


def test_each_pattern_occurs_once():
    source = "\0".join(path.read_text(encoding="utf-8") for path in PACKAGE.rglob("*.py"))
    assert [name for name, (pattern, _) in MUTATIONS.items() if source.count(pattern) != 1] == []


def test_the_named_tests_exist():
    commands = [*CI_TESTS.values(), *(command for *_, command in TESTS.values())]
    paths = {argument for command in commands for argument in command if argument.startswith("tests/")}
    assert [path for path in paths if not (ROOT / path).exists()] == []
