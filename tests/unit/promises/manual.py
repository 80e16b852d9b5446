"""Find the Python names that the manual and the example Dags show."""

from __future__ import annotations

import importlib
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

PAGES = ("README.md", "docs/**/*.md", "sdks/*/README.md", "example_dags/**/*.md")
EXAMPLES = ("example_dags/**/*.py", "docs/examples/*.py")
PATH = r"airflow_handoff(?:_sdk)?(?:\.\w+)*"
IMPORT = re.compile(rf"from ({PATH}) import (\([^)]*\)|.*)")
DIRECTIVE = re.compile(r"^\.\. (currentmodule|auto\w+):: ([\w.]+).*((?:\n +:.*)*)", re.MULTILINE)
CODE = re.compile(r"^ *```.*?^ *```|`[^`\n]+`", re.MULTILINE | re.DOTALL)
#: The manual refers to all messages and keyword types at once.
WHOLE_MODULES = ("wire.requests", "wire.responses", "operators.keywords")


@dataclass(frozen=True)
class Manual:
    """What the manual shows.

    :param names: For each module that it names, what it imports or qualifies with that module.
    :param whole: The modules and classes of which it shows every member.
    :param words: The identifiers in its code, and the members that its autodoc directives list.
    """

    names: dict[str, set[str]]
    whole: set[str]
    words: set[str]

    def shows(self, module: str, name: str) -> bool:
        """Return whether it shows a name of a module, such as ``Human`` or ``Human.will``."""
        if module in self.whole:
            return True
        owner, _, member = name.partition(".")
        if owner not in self.words:
            return False
        return not member or member in self.words or f"{module}.{owner}" in self.whole


def read_manual(root: Path) -> Manual:
    """Read the pages for users. The contributors' pages describe internals."""
    pages = [page for pattern in PAGES for page in root.glob(pattern) if "contributing" not in page.parts]
    texts = [page.read_text() for page in pages]
    examples = [file.read_text() for pattern in EXAMPLES for file in root.glob(pattern)]
    code = "\n".join([*examples, *(span for text in texts for span in CODE.findall(text))])
    paths = set(re.findall(rf"(?<![/\w]){PATH}(?![/\w])", code))
    for module, imported in IMPORT.findall(code):
        paths.update(f"{module}.{name}" for name in re.findall(r"(?:^|[(,])\s*(\w+)", imported))
    whole = {f"airflow_handoff.{name}" for name in WHOLE_MODULES}
    for path, has_all_members in (directive for text in texts for directive in _iter_directives(text)):
        paths.add(path)
        if has_all_members:
            whole.add(path)
    names: dict[str, set[str]] = {}
    for path in paths | whole:
        module, name = _split_path(path)
        names.setdefault(module, set()).update(name)
    return Manual(names, whole, set(re.findall(r"\w+", code)))


def _iter_directives(text: str) -> Iterator[tuple[str, bool]]:
    """Yield the path of each autodoc directive, and whether it documents all members."""
    current_module = ""
    for kind, name, options in DIRECTIVE.findall(text):
        if kind == "currentmodule":
            current_module = name
            continue
        path = name if "." in name else f"{current_module}.{name}"
        yield path, bool(re.search(r":members:$", options, re.MULTILINE))


def _split_path(path: str) -> tuple[str, list[str]]:
    """Return the longest module in a dotted path, and the name that follows it, if any."""
    module, *rest = path.split(".")
    while rest:
        try:
            importlib.import_module(f"{module}.{rest[0]}")
        except ModuleNotFoundError:
            break
        module += f".{rest.pop(0)}"
    return module, rest[:1]
