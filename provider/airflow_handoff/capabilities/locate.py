"""
Find the supervisor schema version and the SDK version in an SDK's build file.

Keys are compared without case or punctuation, so ``airflowSupervisorSchemaVersion`` (gradle.properties),
``supervisor-schema-version`` (TOML), ``supervisorSchemaVersion`` (package.json) and
``SUPERVISOR_SCHEMA_VERSION`` (source code) all match. A missing key is a lookup error, not a mismatch.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, AnyStr

from airflow_handoff._utils.textfile import read_yaml
from airflow_handoff.capabilities.document import read_bytes, read_text
from airflow_handoff.exceptions import CapabilitiesError

MAX_TOML_CHARS = 1024 * 1024
SCHEMA_KEY = "supervisor_schema_version"
_C_SUFFIXES = (".c", ".h", ".cc", ".cpp", ".hpp")
_HASH_COMMENT_SUFFIXES = (".py", ".rb")
_SOURCE_SUFFIXES = (
    ".go", ".rs", ".ts", ".mts", ".js", ".mjs", ".kt", ".kts", ".java", ".cs", ".swift", ".zig",
    *_C_SUFFIXES, *_HASH_COMMENT_SUFFIXES,
)  # fmt: skip
_VERSION_KEYS_BY_FILE_NAME = {
    "version.go": ("Version",),
    "gradle.properties": ("version", "sdkVersion"),
    "Cargo.toml": ("package.version", "workspace.package.version"),
    "package.json": ("version",),
    "pyproject.toml": ("project.version", "tool.poetry.version"),
}
_VERSION_KEYS_BY_SUFFIX = {
    ".properties": ("version", "sdkVersion"),
    ".toml": ("version", "sdkVersion"),
    ".json": ("version", "sdkVersion"),
    ".yaml": ("sdk.version",),  # A bundle manifest.
}
# Match strings as well as comments, so that comment markers inside strings are preserved.
_STRING = r'(?P<string>"(?:\\.|[^"\\\n])*"|`[^`]*`)'
_COMMENT_OR_STRING = re.compile(_STRING + r"|//[^\n]*|/\*.*?\*/", re.DOTALL)
_HASH_COMMENT_OR_STRING = re.compile(_STRING + r"|#[^\n]*")
# The name can precede its type (Go, Rust) or follow it (Java), so try every word before the `=`.
_ASSIGNMENT = re.compile(r"""([^\n;={}()"`]*?)\s*:?=\s*["'`]([^"'`\n]*)["'`]""")
_DEFINITION = re.compile(r'^[ \t]*#[ \t]*define[ \t]+(\w+)[ \t]+"([^"\n]*)"', re.MULTILINE)


class LocatorError(CapabilitiesError):
    """Raised when a build file has no matching key, or several with different values."""


@dataclass(frozen=True)
class BuildFile:
    """
    The SDK's build file, which must agree with the manifest.

    :param path: A file, or a directory of Go sources.
    :param key: The key of the schema version. Detected automatically by default.
    :param release: The file that contains the SDK version. Defaults to ``path``.
    """

    path: Path
    key: str | None = None
    release: Path | None = None


@dataclass(frozen=True)
class BuildValue:
    """A value found in a build file, with the name of its key or constant."""

    path: str
    key: str
    value: str


def locate_schema_version(build_file: Path, key: str | None = None) -> BuildValue:
    """Find the supervisor schema version in an SDK's build file.

    :param build_file: gradle.properties, a TOML, JSON or YAML file, a source file, or a folder of Go sources.
    :param key: the key's name, compared without case and punctuation; any that ends in
        ``supervisor_schema_version`` by default.
    :raises LocatorError: when nothing, or more than one value, is found.
    """
    normalized_key = _normalize_key(key or SCHEMA_KEY)
    entries = _read_build_values(build_file)
    if key:
        matches = [entry for entry in entries if _normalize_key(entry.key) == normalized_key]
    else:
        matches = [entry for entry in entries if _normalize_key(entry.key).endswith(normalized_key)]
    if not matches:
        raise LocatorError(
            str(build_file),
            f"no key matching {key or SCHEMA_KEY} was found; set `key` or another `build_file` for this "
            "SDK in handoff.toml",
        )
    if len({entry.value for entry in matches}) > 1:
        conflicts = ", ".join(f"{entry.key} = {entry.value}" for entry in matches)
        raise LocatorError(
            str(build_file), f"more than one value was found ({conflicts}); set `key` in handoff.toml"
        )
    return matches[0]


def locate_sdk_version(build_file: Path) -> BuildValue | None:
    """
    Return the SDK version from a build file, or ``None`` if it has none.

    :param build_file: Cargo.toml, pyproject.toml, version.go, a bundle manifest, or any .properties, .toml
        or .json file with a ``version``.
    :raises LocatorError: If the file cannot be read.
    """
    version_keys = _VERSION_KEYS_BY_FILE_NAME.get(build_file.name) or _VERSION_KEYS_BY_SUFFIX.get(
        build_file.suffix
    )
    if not version_keys:
        return None
    entries_by_key = {entry.key: entry for entry in _read_build_values(build_file)}
    return next((entries_by_key[key] for key in version_keys if key in entries_by_key), None)


def _normalize_key(key: str) -> str:
    return re.sub(r"[^a-z0-9]", "", key.lower())


def _read_build_values(path: Path) -> Iterator[BuildValue]:
    """Yield every key that has a scalar value."""
    if path.is_dir():
        sources = sorted(file for file in path.rglob("*.go") if not file.name.endswith("_test.go"))
        if not sources:
            raise LocatorError(str(path), "no Go sources found in this directory")
        for source in sources:
            yield from _read_build_values(source)
        return
    try:
        pairs = _parse_key_value_pairs(path)
    except CapabilitiesError as error:
        raise LocatorError(str(path), error.reason) from None
    for key, value in pairs:
        yield BuildValue(str(path), key, value)


def _parse_key_value_pairs(path: Path) -> Iterator[tuple[str, str]]:
    if path.suffix == ".json":
        return _flatten_mapping(_parse_or_raise(path, json.loads, read_bytes(path)))
    if path.suffix == ".yaml":
        try:
            return _flatten_mapping(read_yaml(path))
        except OSError as error:
            raise LocatorError(str(path), f"the file cannot be read: {error.strerror}") from None
    text = read_text(path)
    if path.suffix == ".properties":
        return _parse_properties(text)
    if path.suffix == ".toml":
        return _flatten_mapping(_parse_or_raise(path, load_toml, text))
    if path.suffix in _HASH_COMMENT_SUFFIXES:
        return _parse_assignments(text, _HASH_COMMENT_OR_STRING)
    if path.suffix in _SOURCE_SUFFIXES:
        return _parse_assignments(text, _COMMENT_OR_STRING)
    raise LocatorError(
        str(path),
        f"expected .properties, .toml, .json, .yaml or a source file ({', '.join(_SOURCE_SUFFIXES)})",
    )


def load_toml(text: str) -> dict[str, Any]:
    """
    Parse TOML.

    :raises ValueError: If the text is invalid, or too long to parse within seconds.
    """
    if len(text) > MAX_TOML_CHARS:
        raise ValueError(f"it has more than {MAX_TOML_CHARS:,} characters")
    import tomllib

    try:
        return dict(tomllib.loads(text))
    except RecursionError:
        raise ValueError("the nesting is too deep") from None


def _parse_or_raise(path: Path, parse: Callable[[AnyStr], object], text: AnyStr) -> object:
    try:
        return parse(text)
    except (ValueError, RecursionError) as error:
        raise LocatorError(str(path), f"the file cannot be read: {error}") from None


def _parse_properties(text: str) -> Iterator[tuple[str, str]]:
    for line in re.sub(r"\\\r?\n[ \t]*", "", text).splitlines():
        stripped = line.strip()
        if not stripped or stripped[0] in "#!":
            continue
        key, _, value = re.sub(r"\s*[=:\s]\s*", "\0", stripped, count=1).partition("\0")
        yield key, value


def _flatten_mapping(data: object, prefix: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(data, dict):
        for key, value in data.items():
            dotted_key = f"{prefix}.{key}" if prefix else str(key)
            yield from _flatten_mapping(value, dotted_key)
    elif prefix and not isinstance(data, (list, bool)) and data is not None:
        yield prefix, str(data)


def _parse_assignments(text: str, comments: re.Pattern[str]) -> Iterator[tuple[str, str]]:
    code = comments.sub(lambda match: match["string"] or " ", text)
    for declaration, value in _ASSIGNMENT.findall(code):
        for word in re.findall(r"[A-Za-z_]\w*", declaration):
            yield word, value
    yield from _DEFINITION.findall(code)
