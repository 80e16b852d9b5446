"""Generate and check the files that a language SDK needs in its own repository."""

from __future__ import annotations

import json
import shlex
from importlib.metadata import PackageNotFoundError, distribution  # noqa: TID251  # Handoff's own metadata
from pathlib import Path
from urllib.parse import urlsplit

from airflow_handoff._scaffold.language import (
    CONFIG,
    ScaffoldFile,
    config_entry,
    display_name,
    manifest_text,
    target_text,
)
from airflow_handoff._scaffold.template import render_folder
from airflow_handoff.capabilities.checks.tiers import unmet_musts
from airflow_handoff.capabilities.config import Config, SdkSource, find_config
from airflow_handoff.capabilities.document import read_text
from airflow_handoff.capabilities.project import Project, check_sdk, read_subject
from airflow_handoff.conformance.case import load_cases, needed_tasks
from airflow_handoff.conformance.session import SCHEMA
from airflow_handoff.conformance.target import TASKS
from airflow_handoff.exceptions import ConformanceError
from airflow_handoff.wire.messages import SCHEMA_VERSION

MANIFEST = "capabilities.yaml"
README = "README.md"
GITIGNORE = ".gitignore"
HOOKS = ".pre-commit-config.yaml"
_DISTRIBUTION = "airflow-provider-handoff"
#: Not a valid requirement, so that pip cannot install another project's package from an index.
_UNKNOWN_SOURCE = "git+HANDOFF_REPOSITORY_URL"
_MARKER = "handoff:begin"
_BUILD_FILE = """\
# The source of the SDK's version and schema. After either changes, the evidence must be recorded again.
build_file = "conformance/bundle.yaml"
key = "sdk.newest_schema_version"
"""
_RECORD_EVIDENCE = (
    f"handoff conformance run --manifest {MANIFEST} --bundle build/target --write-evidence -- build/target"
)


def write_language(root: Path, name: str, title: str | None = None) -> list[str]:
    """
    Create the missing files, extend the README and ``.gitignore``, and return the paths written.

    Other existing files are not changed; :func:`unimplemented` reports what they lack.

    :raises ConformanceError: If the name is invalid, or the directory has the manifest of another SDK.
    """
    files = pieces(name, title)
    _check_same_sdk(root, name)
    has_config = _own_config(root) is not None
    written_paths = []
    for scaffold_file in files:
        path = root / scaffold_file.path
        if path.exists() or (scaffold_file.path == CONFIG and has_config):
            continue
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(scaffold_file.text, encoding="utf-8")
        written_paths.append(scaffold_file.path)
    if _MARKER not in read_text(root / README):
        _append(root / README, _templates(name, title)["matrix.md"])
        written_paths.append(README)
    if not any(line.strip("/ ") == "build" for line in _text_of(root / GITIGNORE).splitlines()):
        (root / GITIGNORE).touch()
        _append(root / GITIGNORE, "/build/\n")
        written_paths.append(GITIGNORE)
    config = _own_config(root)
    if config is not None and _source(root, config) is not None:
        matrix_paths = Project(config.sdks, config.features, config.style).render(config.targets)
        written_paths += [str(path) for path in matrix_paths]
    return list(dict.fromkeys(written_paths))


def missing(root: Path, name: str) -> list[str]:
    """Return a message for each missing file."""
    missing_files = [
        scaffold_file for scaffold_file in pieces(name) if not (root / scaffold_file.path).is_file()
    ]
    has_config = _own_config(root) is not None
    return [
        f"{scaffold_file.path}: {scaffold_file.what}"
        for scaffold_file in missing_files
        if scaffold_file.path != CONFIG or not has_config
    ]


def unimplemented(root: Path, name: str) -> list[str]:
    """
    Return the remaining steps, in the order in which an author takes them.

    :raises ConformanceError: If the directory has the manifest of another SDK.
    """
    _check_same_sdk(root, name)
    steps = [
        f"{scaffold_file.path}: {scaffold_file.left}"
        for scaffold_file in pieces(name)
        if scaffold_file.start and scaffold_file.start in _text_of(root / scaffold_file.path)
    ]
    if (root / README).is_file() and _MARKER not in _text_of(root / README):
        steps.append(f"{README}: the matrix markers, which `handoff new-language {name}` adds")
    if (root / HOOKS).is_file() and not _updates_matrix(_text_of(root / HOOKS)):
        steps.append(f"{HOOKS}: a hook that runs `handoff capabilities matrix --fail-on-change`")
    config = _own_config(root)
    if config is not None and (root / MANIFEST).is_file():
        steps += _manifest_steps(root, config)
    return steps


def pieces(name: str, title: str | None = None) -> tuple[ScaffoldFile, ...]:
    """
    Return the files that a language SDK needs.

    :raises ConformanceError: If the name does not consist of lowercase letters and digits.
    """
    texts = _templates(name, title)
    target = target_text(display_name(name, title), SCHEMA_VERSION)
    config = f'targets = ["{README}"]\nstyle = "compact"\n{config_entry(MANIFEST)}{_BUILD_FILE}'
    return (
        ScaffoldFile(MANIFEST, "the manifest", manifest_text(name, SCHEMA_VERSION)),
        ScaffoldFile(CONFIG, "the configuration", config),
        ScaffoldFile(README, "the page with the matrix", texts[README]),
        ScaffoldFile("conformance/TARGET.md", "the conformance target", target),
        ScaffoldFile("conformance/bundle.yaml", "the target's bundle manifest", texts["bundle.yaml"]),
        ScaffoldFile(
            "conformance/build.sh",
            "the target's build script",
            texts["build.sh"],
            start="Replace this line",
            left="the commands that build the program described in conformance/TARGET.md",
        ),
        ScaffoldFile(HOOKS, "the hooks", texts["pre-commit.yaml"]),
        ScaffoldFile(
            ".github/workflows/conformance.yml",
            "the CI workflow",
            texts["workflow.yml"],
            start=_UNKNOWN_SOURCE,
            left="the URL of Handoff's repository, followed by @ and a commit",
        ),
    )


def _templates(name: str, title: str | None) -> dict[str, str]:
    required_tasks = needed_tasks(load_cases(), SCHEMA_VERSION)["MUST"]
    values = {
        "name": name,
        "title": display_name(name, title),
        "oldest": SCHEMA,
        "newest": SCHEMA_VERSION,
        "tasks": "\n".join(f"      - {task}" for task in TASKS if task in required_tasks),
        "requirement": shlex.quote(_installed_from()),
    }
    return render_folder("standalone", values)


def _installed_from() -> str:
    """Return the Git URL and commit from which Handoff was installed, or a placeholder."""
    try:
        origin = json.loads(distribution(_DISTRIBUTION).read_text("direct_url.json") or "{}")
    except PackageNotFoundError:
        return _UNKNOWN_SOURCE
    url = urlsplit(origin.get("url", ""))
    commit = origin.get("vcs_info", {}).get("commit_id")
    if not commit or url.scheme != "https":
        return _UNKNOWN_SOURCE
    host = url.netloc.rpartition("@")[2]  # Credentials must not be committed.
    return f"git+https://{host}{url.path}@{commit}"


def _manifest_steps(root: Path, config: Config) -> list[str]:
    source = _source(root, config)
    if source is None:
        return [f'{config.path}: "{MANIFEST}" in `sdks`, and "{README}" in `targets`']
    subject = read_subject(source)
    steps = []
    if unmet := unmet_musts(subject):
        steps.append(f"{MANIFEST}: `supported: true` for {', '.join(unmet)}, once they are implemented")
    if subject.evidence is None:
        steps.append(f"capabilities.evidence.json: run `{_RECORD_EVIDENCE}`")
    elif any(not finding.warning for finding in check_sdk(source, require_evidence=True)):
        steps.append(f"{MANIFEST}: run `handoff capabilities check --fix`, and correct its errors")
    if not any(target.path.resolve() == (root / README).resolve() for target in config.targets):
        steps.append(f'{config.path}: "{README}" in `targets`')
    elif _MARKER in _text_of(root / README):
        project = Project(config.sdks, config.features, config.style)
        for path in project.render(config.targets, write=False):
            steps.append(f"{path}: run `handoff capabilities matrix`")
    return steps


def _check_same_sdk(root: Path, name: str) -> None:
    if not (root / MANIFEST).is_file():
        return
    declared_sdk = read_subject(SdkSource(root / MANIFEST)).text("sdk")
    if declared_sdk != name:
        raise ConformanceError(
            f"{MANIFEST} in this directory is for the SDK {declared_sdk!r}, not {name!r}. "
            "Run the command in another directory."
        )


def _own_config(root: Path) -> Config | None:
    """Return the configuration in this directory, ignoring one in a parent."""
    config = find_config(root)
    if config is None or config.path.resolve().parent != root.resolve():
        return None
    return config


def _source(root: Path, config: Config) -> SdkSource | None:
    manifest = (root / MANIFEST).resolve()
    return next((sdk for sdk in config.sdks if sdk.manifest.resolve() == manifest), None)


def _updates_matrix(hooks: str) -> bool:
    return "handoff-matrix" in hooks or "handoff capabilities matrix" in hooks


def _text_of(path: Path) -> str:
    return read_text(path) if path.is_file() else ""


def _append(path: Path, text: str) -> None:
    """Append to a file, with its own line endings."""
    content = path.read_bytes()
    if b"\0" in content:
        raise ConformanceError(f"{path.name} is not UTF-8. Save it as UTF-8 and run the command again.")
    newline = "\r\n" if b"\r\n" in content else "\n"
    with path.open("a", encoding="utf-8", newline=newline) as file:
        if content and not content.endswith(b"\n"):
            file.write("\n")
        file.write(text)
