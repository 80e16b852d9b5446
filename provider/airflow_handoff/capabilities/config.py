"""Read a project's SDKs and matrix targets from ``handoff.toml`` or ``[tool.handoff]``."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from airflow_handoff.capabilities.document import read_text
from airflow_handoff.capabilities.locate import BuildFile, load_toml
from airflow_handoff.exceptions import CapabilitiesError

FORMATS = ("md", "rst", "html", "json")
STYLE_NAMES = ("compact", "detailed")
#: Changing the default would make existing matrices fail ``--check``.
DEFAULT_STYLE = "detailed"


@dataclass(frozen=True)
class SdkSource:
    """
    An SDK in a project.

    :param manifest: The capability manifest.
    :param build_file: The build file, if configured.
    :param unmet: The MUST dimensions that are acknowledged as unsupported.
    :param name: The name in tables and markers. Defaults to ``sdk`` in the manifest.
    :param require_evidence: False for an SDK whose claims are shown without being verified.
    :param new_dimensions: The unknown names that are acknowledged as not being misspellings.
    """

    manifest: Path
    build_file: BuildFile | None = None
    unmet: tuple[str, ...] = ()
    name: str | None = None
    require_evidence: bool = True
    new_dimensions: tuple[str, ...] = ()


@dataclass(frozen=True)
class MatrixTarget:
    """One file with generated tables.

    :param path: the file.
    :param format: ``md``, ``rst``, ``html`` or ``json``.
    """

    path: Path
    format: str


@dataclass(frozen=True)
class Config:
    """
    A project's configuration.

    :param path: The configuration file.
    :param sdks: The SDKs, in column order.
    :param targets: The files that contain generated tables.
    :param features: The file that lists features by Airflow version, if any.
    :param style: The table style, ``compact`` or ``detailed``.
    """

    path: Path
    sdks: tuple[SdkSource, ...] = ()
    targets: tuple[MatrixTarget, ...] = ()
    features: Path | None = None
    style: str = DEFAULT_STYLE


def find_config(start: Path) -> Config | None:
    """
    Return the nearest configuration in ``start`` or its parents, or ``None``.

    :raises CapabilitiesError: If the configuration is invalid.
    """
    for ancestor in (start, *start.parents):
        folder = Path(os.path.relpath(ancestor))  # Findings show relative paths.
        handoff_toml = folder / "handoff.toml"
        pyproject_toml = folder / "pyproject.toml"
        if handoff_toml.is_file():
            return read_config(handoff_toml)
        if pyproject_toml.is_file():
            pyproject = _parse_toml(pyproject_toml, read_text(pyproject_toml))
            if "handoff" in pyproject.get("tool", {}):
                return read_config(pyproject_toml)
    return None


def read_config(path: Path) -> Config:
    """
    Read a configuration file, resolving paths relative to its directory.

    :param path: ``handoff.toml``, or a pyproject.toml with ``[tool.handoff]``.
    :raises CapabilitiesError: For an unknown key, an invalid value, or a pattern that matches no file.
    """
    return _parse_config(path, read_text(path))


def remove_unmet(config: Config, manifest: Path, name: str) -> Config:
    """
    Remove a dimension from an SDK's ``unmet`` list in the file, and return the new configuration.

    To preserve formatting and comments, each occurrence of the name is tried until removing it gives the
    expected configuration. If none does, for example in an entry for several SDKs, the file is unchanged.
    """
    expected_sdks = []
    for sdk in config.sdks:
        if sdk.manifest == manifest:
            sdk = replace(sdk, unmet=tuple(dimension for dimension in sdk.unmet if dimension != name))
        expected_sdks.append(sdk)
    expected_config = replace(config, sdks=tuple(expected_sdks))
    text = read_text(config.path)
    quoted = f"[\"']{re.escape(name)}[\"']"
    for match in re.finditer(rf",\s*{quoted}|^[ \t]*{quoted},?[ \t]*\n|{quoted},?[ \t]*", text, re.MULTILINE):
        edited_text = text[: match.start()] + text[match.end() :]
        with contextlib.suppress(CapabilitiesError):
            if _parse_config(config.path, edited_text) == expected_config:
                config.path.write_text(edited_text, encoding="utf-8")
                return expected_config
    return config


def _parse_config(path: Path, text: str) -> Config:
    data = _parse_toml(path, text)
    if path.name == "pyproject.toml":
        data = data.get("tool", {}).get("handoff", {})
    _require_known_keys(path, "the configuration", data, ("sdks", "targets", "features", "style"))
    folder = path.parent
    sdks: list[SdkSource] = []
    for entry in _require_list(path, data, "sdks"):
        sdks += _parse_sdk_entry(path, folder, entry)
    targets = []
    for entry in _require_list(path, data, "targets"):
        targets += _parse_target_entry(path, folder, entry)
    features = None
    if data.get("features"):
        features = folder / _require_string(path, "features", data["features"])
    style = data.get("style", DEFAULT_STYLE)
    if style not in STYLE_NAMES:
        raise CapabilitiesError(str(path), f"expected {' or '.join(STYLE_NAMES)} for `style`, got {style!r}")
    return Config(path, tuple(sdks), tuple(targets), features, style)


def build_target(path: Path, output_format: str | None = None) -> MatrixTarget:
    """
    Create a target, inferring its format from the file extension by default.

    :param output_format: ``md``, ``rst``, ``html`` or ``json``.
    :raises CapabilitiesError: If the format is unknown.
    """
    if not output_format:
        extension = path.suffix.removeprefix(".")
        output_format = {"markdown": "md", "htm": "html"}.get(extension, extension)
    if output_format not in FORMATS:
        raise CapabilitiesError(
            str(path), f"cannot determine the format; specify one of {', '.join(FORMATS)}"
        )
    return MatrixTarget(path, output_format)


def _parse_sdk_entry(path: Path, folder: Path, entry: Any) -> Iterator[SdkSource]:
    table = {"manifest": entry} if isinstance(entry, str) else entry
    keys = (
        "manifest",
        "build_file",
        "key",
        "release_file",
        "unmet",
        "name",
        "require_evidence",
        "new_dimensions",
    )
    _require_known_keys(path, "an item of `sdks`", table, keys)
    manifest_pattern = _require_string(path, "manifest", table.get("manifest"))
    build_file = _parse_build_file(path, folder, table)
    unmet = tuple(
        _require_string(path, "unmet", dimension) for dimension in _require_list(path, table, "unmet")
    )
    new_dimensions = tuple(
        _require_string(path, "new_dimensions", dimension)
        for dimension in _require_list(path, table, "new_dimensions")
    )
    display_name = _require_string(path, "name", table["name"]) if "name" in table else None
    require_evidence = table.get("require_evidence", True)
    if not isinstance(require_evidence, bool):
        raise CapabilitiesError(
            str(path), f"expected true or false for `require_evidence`, got {require_evidence!r}"
        )
    for manifest in _expand_glob(path, folder, manifest_pattern):
        yield SdkSource(manifest, build_file, unmet, display_name, require_evidence, new_dimensions)


def _parse_build_file(path: Path, folder: Path, table: Mapping[str, object]) -> BuildFile | None:
    if "build_file" not in table:
        return None
    build_path = folder / _require_string(path, "build_file", table["build_file"])
    key = _require_string(path, "key", table["key"]) if "key" in table else None
    release_path = None
    if "release_file" in table:
        release_path = folder / _require_string(path, "release_file", table["release_file"])
    return BuildFile(build_path, key, release_path)


def _expand_glob(path: Path, folder: Path, name: str) -> list[Path]:
    """Expand a file name or glob pattern. A pattern must match at least one file."""
    if "*" not in name:
        return [folder / name]
    paths = sorted(folder.glob(name))
    if not paths:
        raise CapabilitiesError(str(path), f"`{name}` matches no file")
    return paths


def _parse_target_entry(path: Path, folder: Path, entry: Any) -> list[MatrixTarget]:
    table = {"path": entry} if isinstance(entry, str) else entry
    _require_known_keys(path, "an item of `targets`", table, ("path", "format"))
    name = _require_string(path, "path", table.get("path"))
    try:
        return [build_target(file, table.get("format")) for file in _expand_glob(path, folder, name)]
    except CapabilitiesError as error:
        raise CapabilitiesError(str(path), f"{name}: {error.reason}") from None


def _parse_toml(path: Path, text: str) -> dict[str, Any]:
    try:
        return load_toml(text)
    except ValueError as error:
        raise CapabilitiesError(str(path), f"expected TOML: {error}") from None


def _require_known_keys(path: Path, description: str, table: object, keys: tuple[str, ...]) -> None:
    if not isinstance(table, Mapping):
        raise CapabilitiesError(str(path), f"expected {description} to be a table or a path, got {table!r}")
    unknown_keys = [key for key in table if key not in keys]
    if unknown_keys:
        raise CapabilitiesError(
            str(path), f"`{unknown_keys[0]}` is not a key of {description}; the keys are {', '.join(keys)}"
        )


def _require_list(path: Path, table: Mapping[str, Any], key: str) -> list[Any]:
    value = table.get(key, [])
    if not isinstance(value, list):
        raise CapabilitiesError(str(path), f"expected a list for `{key}`, got {value!r}")
    return value


def _require_string(path: Path, key: str, value: object) -> str:
    if not isinstance(value, str) or not value:
        raise CapabilitiesError(str(path), f"expected a string for `{key}`, got {value!r}")
    return value
