"""Write the starter projects of ``handoff init``."""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Mapping
from importlib.metadata import distribution  # noqa: TID251 - for Handoff's license, not for a version
from pathlib import Path
from typing import Any

from airflow_handoff._scaffold.template import TEMPLATES_DIR, fill_placeholders, render_folder
from airflow_handoff._utils.sdk_path import sdk_sources
from airflow_handoff._utils.textfile import read_yaml
from airflow_handoff.bundles import sdk_copies
from airflow_handoff.exceptions import ConformanceError

_SETTINGS_BY_LANGUAGE: Mapping[str, Mapping[str, Any]] = read_yaml(TEMPLATES_DIR / "languages.yaml")
LANGUAGES = tuple(_SETTINGS_BY_LANGUAGE)
#: The location of the project's copy of the SDK, which is not published to a registry.
SDK_COPY_PATH = "./sdk"


def write_starter(
    language: str, folder: Path, *, sdk: str | None = None, native_dag: bool = False
) -> list[Path]:
    """Write a working project to a new or empty folder and return its files.

    :param language: one of :data:`LANGUAGES`.
    :param sdk: the folder of the SDK to build with. By default, the project gets its own copy, unless its
        workspace has one.
    :param native_dag: whether to create a native Dag, which has no Python Dag file.
    :raises ConformanceError: for an unknown language, a non-empty folder or an invalid name.
    """
    if language in ("java", "typescript"):
        raise ConformanceError(
            f"Handoff has no template for {language}, which uses Airflow's own SDK. "
            f"Follow the guide in docs/language-sdks/sdk-{language}.md."
        )
    if language not in _SETTINGS_BY_LANGUAGE:
        raise ConformanceError(
            f"There is no SDK for {language!r}. The languages are: {', '.join(LANGUAGES)}. "
            "To run a script in R or any other language, follow docs/language-sdks/without-an-sdk.md. "
            "To write an SDK, run `handoff new-language NAME`."
        )
    project = folder.resolve().name.replace("-", "_")
    if not project.isidentifier() or not project.isascii():
        raise ConformanceError(
            f"{folder}: the folder name becomes the Dag ID, so it must consist of ASCII letters, digits, "
            "dashes and underscores, and must not start with a digit."
        )
    if folder.exists() and any(folder.iterdir()):
        raise ConformanceError(f"{folder} is not empty. Choose a new folder.")
    sdk = sdk or find_shared_sdk(language, folder)
    values = {
        "project": project,
        "language": language,
        "title": language.capitalize(),
        "sdk": sdk or SDK_COPY_PATH,
        "coordinators": _render_coordinators_option(language, folder.resolve()),
    }
    values |= {
        name: fill_placeholders(text, values)
        for name, text in _SETTINGS_BY_LANGUAGE[language]["text"].items()
    }
    kind = "native" if native_dag else "stub"
    files: dict[str, str] = {}
    for layer in (f"{language}/{kind}", f"{language}/common", f"common/{kind}"):
        files |= render_folder(layer, values)
    written_paths = []
    for name, text in files.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")
        written_paths.append(path)
    if language == "go":
        written_paths += write_go_module(folder, project, values["sdk"])
    if sdk is None and _SETTINGS_BY_LANGUAGE[language]["copy_sdk"]:
        written_paths += _copy_sdk(sdk_sources(language), folder / SDK_COPY_PATH)
    return written_paths


def find_shared_sdk(language: str, folder: Path) -> str | None:
    """Return the SDK that the workspace around a new project already uses, relative to that project."""
    workspace = sdk_copies.find_workspace(language, folder)
    copies = sdk_copies.find_used_copies(language, workspace) if workspace else {}
    return next((os.path.relpath(copy, folder.resolve()) for copy in copies), None)


def write_sdk_copy(language: str, folder: Path) -> list[Path]:
    """Write only a copy of the Go or Rust SDK to a new folder, and return its files.

    :raises ConformanceError: for another language, or if the folder exists.
    """
    if not _SETTINGS_BY_LANGUAGE.get(language, {}).get("copy_sdk"):
        raise ConformanceError(f"Only Go and Rust projects have a copy of the SDK, got {language!r}.")
    if folder.exists():
        raise ConformanceError(f"{folder} exists. Remove it first.")
    return _copy_sdk(sdk_sources(language), folder)


def write_go_module(folder: Path, project: str, sdk: str | Path) -> list[Path]:
    """Write a ``go.mod`` and ``go.sum`` that use the SDK in the folder ``sdk``, and return their paths."""
    sources = sdk_sources("go")
    version = sdk_copies.read_sdk_version("go")
    dependencies = re.findall(r"(\S+ v\d\S+)", (sources / "go.mod").read_text(encoding="utf-8"))
    indirect_requirements = "".join(f"\t{dependency} // indirect\n" for dependency in sorted(dependencies))
    location = str(sdk)
    if not re.fullmatch(r"[\w./-]+", location):  # Go requires quotes around spaces and brackets.
        location = json.dumps(location, ensure_ascii=False)
    # The module path has a prefix because Go reserves some names, such as "go".
    (folder / "go.mod").write_text(
        f"module tasks/{project}\n\ngo 1.27\n\nrequire airflowhandoff v{version}\n\n"
        f"require (\n{indirect_requirements})\n\nreplace airflowhandoff => {location}\n",
        encoding="utf-8",
    )
    return [folder / "go.mod", shutil.copyfile(sources / "go.sum", folder / "go.sum")]


def _copy_sdk(sources: Path, target: Path) -> list[Path]:
    """Copy the sources of an SDK and its license, without its tests and build output."""
    ignored = shutil.ignore_patterns(
        "target", "tests", "*_test.go", "examples", "conformance", "*.md", "capabilities.*", "Cargo.lock"
    )
    shutil.copytree(sources, target, ignore=ignored)
    cargo_manifest = target / "Cargo.toml"
    if cargo_manifest.exists():  # It declares the conformance target as an example.
        declarations = cargo_manifest.read_text(encoding="utf-8")
        cargo_manifest.write_text(re.sub(r"\[\[example\]\]\n(.+\n)+\n", "", declarations), encoding="utf-8")
    for name in ("LICENSE", "NOTICE"):
        text = distribution("airflow-provider-handoff").read_text(f"licenses/{name}")
        if text is not None:  # A repackaged installation may keep its licenses elsewhere.
            (target / name).write_text(text, encoding="utf-8")
    return sorted(path for path in target.rglob("*") if path.is_file())


def _render_coordinators_option(language: str, folder: Path) -> str:
    """Return the value of ``[sdk] coordinators`` that runs the project from its folder."""
    coordinator = _SETTINGS_BY_LANGUAGE[language]["coordinator"]
    classpath = f"airflow_handoff.coordinators.{coordinator['name']}"
    kwargs = {coordinator["argument"]: str(folder / "bundles")}
    return json.dumps({language: {"classpath": classpath, "kwargs": kwargs}})
