"""Parse YAML or JSON while recording the line number of each key."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from airflow_handoff._utils.textfile import (
    build_strict_loader,
    describe_yaml_error,
    get_safe_loader,
    load_json,
    load_yaml,
    read_user_bytes,
    read_user_text,
)
from airflow_handoff.exceptions import CapabilitiesError

KeyPath = tuple[str, ...]
#: The limits of a manifest. A complete one has about 5,000 characters and 200 keys.
MAX_MANIFEST_BYTES = 1024 * 1024
MAX_MANIFEST_KEYS = 5000


@dataclass(frozen=True)
class Document:
    """
    A parsed YAML or JSON file with source locations.

    :param path: The file path as given.
    :param data: The parsed data.
    :param lines: The line number of each key (starting at 1), by key path.
    :param scalar_texts: The source text of each scalar, by key path.
    :param repeated_keys: The paths and line numbers of duplicate keys.
    """

    path: str
    data: Any
    lines: Mapping[KeyPath, int]
    scalar_texts: Mapping[KeyPath, str]
    repeated_keys: tuple[tuple[KeyPath, int], ...] = ()

    def find_line(self, *keys: str) -> int:
        """Return the line number of a key path, or of its nearest existing parent."""
        for length in range(len(keys), 0, -1):
            if keys[:length] in self.lines:
                return self.lines[keys[:length]]
        return 1


def parse_document(content: bytes, path: str) -> Document:
    """
    Parse YAML, or JSON if ``path`` ends in ``.json``.

    :raises CapabilitiesError: If the text is invalid, with the line number.
    """
    is_json = path.endswith(".json")
    data = None
    source = content
    if is_json:
        data = parse_json(content, path)
        # JSON is valid YAML except for tabs, which JSON allows only between tokens.
        source = content.replace(b"\t", b" ")
    try:
        if not is_json:
            data = load_yaml(source, build_strict_loader(allow_repeated_keys=True))
        locations = tuple(_iter_key_locations(yaml.compose(source, get_safe_loader()), (), set()))
    except yaml.YAMLError as error:
        line, problem = describe_yaml_error(content, error)
        raise CapabilitiesError(path, f"expected YAML: {problem}", line) from None
    except ValueError as error:
        raise CapabilitiesError(path, f"expected YAML, but a value cannot be read: {error}") from None
    return _build_document(path, data, locations)


def read_document(path: Path) -> Document:
    """
    Read a YAML or JSON file.

    :raises CapabilitiesError: If the file cannot be read or parsed.
    """
    return parse_document(read_bytes(path), str(path))


def read_manifest(path: Path) -> Document:
    """
    Read a capability manifest, within limits that keep its validation quick.

    :raises CapabilitiesError: If the file cannot be read or parsed, or exceeds a limit.
    """
    content = read_bytes(path)
    if len(content) > MAX_MANIFEST_BYTES:
        raise CapabilitiesError(str(path), f"a manifest may have at most {MAX_MANIFEST_BYTES:,} bytes")
    document = parse_document(content, str(path))
    if _count_keys(document.data) + len(document.repeated_keys) > MAX_MANIFEST_KEYS:
        raise CapabilitiesError(str(path), f"a manifest may have at most {MAX_MANIFEST_KEYS:,} keys")
    return document


def _count_keys(data: object) -> int:
    if not isinstance(data, dict):
        return 0
    return sum(1 + _count_keys(value) for value in data.values())


def read_bytes(path: Path) -> bytes:
    """
    Read a YAML or JSON file for its parser.

    :raises CapabilitiesError: If the file cannot be read.
    """
    try:
        return read_user_bytes(path)
    except OSError as error:
        raise CapabilitiesError(str(path), f"cannot read the file: {error.strerror}") from None


def read_text(path: Path) -> str:
    """
    Read a text file.

    :raises CapabilitiesError: If the file cannot be read as text.
    """
    try:
        return read_user_text(path)
    except OSError as error:
        raise CapabilitiesError(str(path), f"cannot read the file: {error.strerror}") from None


def parse_json(text: str | bytes, path: str) -> Any:
    """
    Parse JSON.

    :param path: The file name to use in errors.
    :raises CapabilitiesError: If the text is invalid, with the line number.
    """
    try:
        return load_json(text)
    except json.JSONDecodeError as error:
        raise CapabilitiesError(path, f"expected JSON: {error.msg}", error.lineno) from None
    except ValueError as error:
        raise CapabilitiesError(path, f"expected JSON, but a value cannot be read: {error}") from None


def _iter_key_locations(
    node: yaml.Node | None, keys: KeyPath, visited_ids: set[int]
) -> Iterator[tuple[KeyPath, int, str | None]]:
    """Yield each key's path, line and scalar text; an aliased node is visited once."""
    if not isinstance(node, yaml.MappingNode) or id(node) in visited_ids:
        return
    visited_ids.add(id(node))
    for key, value in node.value:
        if not isinstance(key, yaml.ScalarNode):
            continue
        path = (*keys, key.value)
        scalar_text = value.value if isinstance(value, yaml.ScalarNode) else None
        yield path, key.start_mark.line + 1, scalar_text
        yield from _iter_key_locations(value, path, visited_ids)


def _build_document(path: str, data: Any, locations: tuple[tuple[KeyPath, int, str | None], ...]) -> Document:
    lines: dict[KeyPath, int] = {}
    scalar_texts: dict[KeyPath, str] = {}
    repeated_keys: list[tuple[KeyPath, int]] = []
    reported_keys: set[KeyPath] = set()
    for keys, line, text in locations:
        # Report a duplicate key once, without also reporting its children.
        if keys in lines and keys[:-1] not in reported_keys:
            reported_keys.add(keys)
            repeated_keys.append((keys, line))
        lines[keys] = line
        if text is not None:
            scalar_texts[keys] = text
    return Document(path, data, lines, scalar_texts, tuple(repeated_keys))
