"""Test parsing manifests with line numbers."""

from __future__ import annotations

from pathlib import Path

import pytest

from airflow_handoff.capabilities.document import parse_document, read_document
from airflow_handoff.exceptions import CapabilitiesError


def test_yaml_line_numbers() -> None:
    """Anchors are supported, and a missing key has the line of its parent."""
    document = parse_document(b"a: &x\n  b: 1\n\n  c: 3.10\nd: *x\n", "x.yaml")
    assert document.data["d"] == {"b": 1, "c": 3.1}
    assert (document.find_line("a", "b"), document.find_line("a", "c"), document.find_line("d")) == (2, 4, 5)
    assert (document.find_line("a", "nope"), document.find_line("d", "b"), document.find_line("nope")) == (
        1,
        5,
        1,
    )
    assert document.scalar_texts["a", "c"] == "3.10"


def test_json_line_numbers() -> None:
    """Line numbers are also correct in a file that is indented with tabs, which YAML does not allow."""
    document = parse_document(b'{\n\t"a": {\n\t\t"b": "\\u00e9 \\/"\n\t}\n}\n', "x.json")
    assert document.data == {"a": {"b": "é /"}}
    assert document.find_line("a", "b") == 3


@pytest.mark.parametrize(
    ("name", "text", "line", "reason"),
    [
        ("x.yaml", "a: 1\nb: [1,\n", 3, "expected YAML"),
        ("x.yaml", "a:\n\tb: 2\n", 2, "expected YAML: it has a tab; use spaces"),
        ("x.yaml", "a: 1\n---\nb: 2\n", 2, "expected YAML"),
        ("x.yaml", "a: !!python/object:os.system {}\n", 1, "expected YAML"),
        ("x.yaml", "a: 2026-13-45\n", None, "expected YAML"),
        ("x.json", '{\n"a": 1,\n?}', 3, "expected JSON"),
        ("x.json", '{"a": ' + "9" * 5_000 + "}", None, "a value cannot be read"),
    ],
)
def test_parse_errors_have_line_numbers(name: str, text: str, line: int | None, reason: str) -> None:
    """Malformed and malicious files produce a short error."""
    with pytest.raises(CapabilitiesError, match=reason) as raised:
        parse_document(text.encode(), name)
    assert raised.value.line == line


def test_deep_nesting_raises_capabilities_error() -> None:
    """Depending on the Python version, the parser hits either its recursion limit or the end of the input."""
    with pytest.raises(CapabilitiesError, match="expected JSON"):
        parse_document(b"[" * 100_000, "x.json")


def test_missing_or_binary_file(tmp_path: Path) -> None:
    """Both errors include the path."""
    path = tmp_path / "capabilities.yaml"
    with pytest.raises(CapabilitiesError, match="No such file"):
        read_document(path)
    path.write_bytes(b"sdk: \xff\n")
    with pytest.raises(CapabilitiesError, match="save it as UTF-8"):
        read_document(path)
    path.write_bytes(b"\xef\xbb\xbfsdk: zig\r\n")
    assert read_document(path).data == {"sdk": "zig"}
