"""Read the file templates in ``templates/``, in which ``@name@`` is a placeholder."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

TEMPLATES_DIR = Path(__file__).with_name("templates")
#: Keeps linters and build tools away from the templates.
SUFFIX = ".tmpl"


def fill_placeholders(text: str, values: Mapping[str, str]) -> str:
    """Replace the placeholders in a text."""
    return re.sub(r"@([a-z]+)@", lambda match: values[match[1]], text)


def render_folder(folder: str, values: Mapping[str, str]) -> dict[str, str]:
    """Return the content of each template below a folder of ``templates/``, by relative file name."""
    root = TEMPLATES_DIR / folder
    contents = {}
    for path in sorted(root.rglob(f"*{SUFFIX}")):
        file_name = path.relative_to(root).as_posix().removesuffix(SUFFIX)
        contents[file_name] = fill_placeholders(path.read_text(encoding="utf-8"), values)
    return contents
