"""The rules of ``tests/README.md`` for where a test goes."""

from __future__ import annotations

import re
from pathlib import Path

import airflow_handoff

TESTS = Path(__file__).parents[2]
#: The folders of unit tests that are not about a package of the provider.
OTHER_FOLDERS = {"docs", "example_dags", "fab", "project", "promises", "sdks", "conformance/mutation"}
IMPORT_OF_A_TEST = re.compile(
    r"^\s*(from tests[\w.]* import test_|(from|import) tests[\w.]*\.test_)", re.MULTILINE
)


def list_folders(root, pattern):
    return {path.parent.relative_to(root).as_posix() for path in root.rglob(pattern)}


def test_unit_tests_mirror_the_package():
    packages = list_folders(Path(airflow_handoff.__file__).parent, "__init__.py")
    folders = list_folders(TESTS / "unit", "test_*.py")
    assert folders - {name.removeprefix("_") for name in packages} == OTHER_FOLDERS


def test_model_tests_are_in_folders():
    assert list((TESTS / "model").glob("test_*.py")) == []


def test_no_file_imports_a_test_file():
    paths = [
        path for path in TESTS.rglob("*.py") if IMPORT_OF_A_TEST.search(path.read_text(encoding="utf-8"))
    ]
    assert paths == []
