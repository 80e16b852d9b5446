"""The attachment that compares a text with its ``before``. It is part of digests, so it must not change."""

from __future__ import annotations

import difflib
import re

DIFF_FILE_NAME = "changes.diff"
_HEADER = "--- before\n+++ after\n"
_NO_NEWLINE = "\n\\ No newline at end of file\n"
_HUNK_START = re.compile(r"^@@ -[\d,]+ \+[\d,]+ @@\n", re.MULTILINE)
_LINE = re.compile(rf"([-+ ])(.*)({re.escape(_NO_NEWLINE)}|\n)")


def build_unified_diff(old: str, new: str) -> str:
    """Return the content of the attachment."""
    old_lines = old.splitlines(keepends=True)
    new_lines = new.splitlines(keepends=True)
    lines = []
    for line in difflib.unified_diff(old_lines, new_lines, "before", "after"):
        lines.append(line)
        if not line.endswith("\n"):
            lines.append(_NO_NEWLINE)
    return "".join(lines) or "No differences.\n"


def parse_hunks(diff: str) -> list[tuple[str, str]]:
    """Return the old and the new text of each hunk, or nothing if the file is not such an attachment."""
    header, *hunks = _HUNK_START.split(diff)
    if header != _HEADER or not diff.endswith("\n") or any(_LINE.sub("", hunk) for hunk in hunks):
        return []
    return [(_join_lines(hunk, "- "), _join_lines(hunk, "+ ")) for hunk in hunks]


def _join_lines(hunk: str, markers: str) -> str:
    lines = (text + ending for marker, text, ending in _LINE.findall(hunk) if marker in markers)
    return "".join(line.removesuffix(_NO_NEWLINE) for line in lines)
