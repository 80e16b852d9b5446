"""Generate and check the files that a language SDK needs in its own repository."""

from __future__ import annotations

import json
import shlex
from importlib.metadata import PackageNotFoundError, distribution  # noqa: TID251  # Handoff's own metadata
from pathlib import Path
from urllib.parse import urlsplit

from airflow_handoff._scaffold.language import (
    CONFIG_FILE,
    ScaffoldFile,
    format_display_name,
    render_config_entry,
    render_manifest,
    render_target_guide,
)
from airflow_handoff._scaffold.template import render_folder
from airflow_handoff.capabilities.checks.tiers import list_unmet_musts
from airflow_handoff.capabilities.config import Config, SdkSource, find_config
from airflow_handoff.capabilities.document import read_text
from airflow_handoff.capabilities.project import Project, check_sdk, read_subject
from airflow_handoff.conformance.case import group_tasks_by_tier, load_cases
from airflow_handoff.conformance.session import DEFAULT_SCHEMA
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
_BUILD_FILE_SETTINGS = """\
# The source of the SDK's version and schema. After either changes, the evidence must be recorded again.
build_file = "conformance/bundle.yaml"
key = "sdk.newest_schema_version"
"""
_EVIDENCE_COMMAND = (
    f"handoff conformance run --manifest {MANIFEST} --bundle build/target --write-evidence -- build/target"
)


def write_sdk_files(root: Path, name: str, title: str | None = None) -> list[str]:
    """
    Create the missing files, extend the README and ``.gitignore``, and return the paths written.

    Other existing files are not changed; :func:`list_remaining_steps` reports what they lack.

    :raises ConformanceError: If the name is invalid, or the directory has the manifest of another SDK.
    """
    files = build_scaffold_files(name, title)
    _check_same_sdk(root, name)
    has_config = _find_local_config(root) is not None
    written_paths = []
    for scaffold_file in files:
        path = root / scaffold_file.path
        if path.exists() or (scaffold_file.path == CONFIG_FILE and has_config):
            continue
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(scaffold_file.text, encoding="utf-8")
        written_paths.append(scaffold_file.path)
    if _MARKER not in read_text(root / README):
        _append_to_file(root / README, _render_templates(name, title)["matrix.md"])
        written_paths.append(README)
    if not any(line.strip("/ ") == "build" for line in _read_text_if_exists(root / GITIGNORE).splitlines()):
        (root / GITIGNORE).touch()
        _append_to_file(root / GITIGNORE, "/build/\n")
        written_paths.append(GITIGNORE)
    config = _find_local_config(root)
    if config is not None and _find_sdk_source(root, config) is not None:
        matrix_paths = Project(config.sdks, config.features, config.style).update_targets(config.targets)
        written_paths += [str(path) for path in matrix_paths]
    return list(dict.fromkeys(written_paths))


def list_missing_files(root: Path, name: str) -> list[str]:
    """Return a message for each missing file."""
    missing_files = [
        scaffold_file
        for scaffold_file in build_scaffold_files(name)
        if not (root / scaffold_file.path).is_file()
    ]
    has_config = _find_local_config(root) is not None
    return [
        f"{scaffold_file.path}: {scaffold_file.description}"
        for scaffold_file in missing_files
        if scaffold_file.path != CONFIG_FILE or not has_config
    ]


def list_remaining_steps(root: Path, name: str) -> list[str]:
    """
    Return the remaining steps, in the order in which an author takes them.

    :raises ConformanceError: If the directory has the manifest of another SDK.
    """
    _check_same_sdk(root, name)
    steps = [
        f"{scaffold_file.path}: {scaffold_file.remaining_work}"
        for scaffold_file in build_scaffold_files(name)
        if scaffold_file.placeholder
        and scaffold_file.placeholder in _read_text_if_exists(root / scaffold_file.path)
    ]
    if (root / README).is_file() and _MARKER not in _read_text_if_exists(root / README):
        steps.append(f"{README}: the matrix markers, which `handoff new-language {name}` adds")
    if (root / HOOKS).is_file() and not _has_matrix_hook(_read_text_if_exists(root / HOOKS)):
        steps.append(f"{HOOKS}: a hook that runs `handoff capabilities matrix --fail-on-change`")
    config = _find_local_config(root)
    if config is not None and (root / MANIFEST).is_file():
        steps += _list_manifest_steps(root, config)
    return steps


def build_scaffold_files(name: str, title: str | None = None) -> tuple[ScaffoldFile, ...]:
    """
    Return the files that a language SDK needs.

    :raises ConformanceError: If the name does not consist of lowercase letters and digits.
    """
    texts = _render_templates(name, title)
    target = render_target_guide(format_display_name(name, title), SCHEMA_VERSION)
    config = (
        f'targets = ["{README}"]\nstyle = "compact"\n{render_config_entry(MANIFEST)}{_BUILD_FILE_SETTINGS}'
    )
    return (
        ScaffoldFile(MANIFEST, "the manifest", render_manifest(name, SCHEMA_VERSION)),
        ScaffoldFile(CONFIG_FILE, "the configuration", config),
        ScaffoldFile(README, "the page with the matrix", texts[README]),
        ScaffoldFile("conformance/TARGET.md", "the conformance target", target),
        ScaffoldFile("conformance/bundle.yaml", "the target's bundle manifest", texts["bundle.yaml"]),
        ScaffoldFile(
            "conformance/build.sh",
            "the target's build script",
            texts["build.sh"],
            placeholder="Replace this line",
            remaining_work="the commands that build the program described in conformance/TARGET.md",
        ),
        ScaffoldFile(HOOKS, "the hooks", texts["pre-commit.yaml"]),
        ScaffoldFile(
            ".github/workflows/conformance.yml",
            "the CI workflow",
            texts["workflow.yml"],
            placeholder=_UNKNOWN_SOURCE,
            remaining_work="the URL of Handoff's repository, followed by @ and a commit",
        ),
    )


def _render_templates(name: str, title: str | None) -> dict[str, str]:
    required_tasks = group_tasks_by_tier(load_cases(), SCHEMA_VERSION)["MUST"]
    values = {
        "name": name,
        "title": format_display_name(name, title),
        "oldest": DEFAULT_SCHEMA,
        "newest": SCHEMA_VERSION,
        "tasks": "\n".join(f"      - {task}" for task in TASKS if task in required_tasks),
        "requirement": shlex.quote(_find_installation_url()),
    }
    return render_folder("standalone", values)


def _find_installation_url() -> str:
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


def _list_manifest_steps(root: Path, config: Config) -> list[str]:
    source = _find_sdk_source(root, config)
    if source is None:
        return [f'{config.path}: "{MANIFEST}" in `sdks`, and "{README}" in `targets`']
    subject = read_subject(source)
    steps = []
    if unmet := list_unmet_musts(subject):
        steps.append(f"{MANIFEST}: `supported: true` for {', '.join(unmet)}, once they are implemented")
    if subject.evidence is None:
        steps.append(f"capabilities.evidence.json: run `{_EVIDENCE_COMMAND}`")
    elif any(not finding.warning for finding in check_sdk(source, require_evidence=True)):
        steps.append(f"{MANIFEST}: run `handoff capabilities check --fix`, and correct its errors")
    if not any(target.path.resolve() == (root / README).resolve() for target in config.targets):
        steps.append(f'{config.path}: "{README}" in `targets`')
    elif _MARKER in _read_text_if_exists(root / README):
        project = Project(config.sdks, config.features, config.style)
        for path in project.update_targets(config.targets, write=False):
            steps.append(f"{path}: run `handoff capabilities matrix`")
    return steps


def _check_same_sdk(root: Path, name: str) -> None:
    if not (root / MANIFEST).is_file():
        return
    declared_sdk = read_subject(SdkSource(root / MANIFEST)).get_string("sdk")
    if declared_sdk != name:
        raise ConformanceError(
            f"{MANIFEST} in this directory is for the SDK {declared_sdk!r}, not {name!r}. "
            "Run the command in another directory."
        )


def _find_local_config(root: Path) -> Config | None:
    """Return the configuration in this directory, ignoring one in a parent."""
    config = find_config(root)
    if config is None or config.path.resolve().parent != root.resolve():
        return None
    return config


def _find_sdk_source(root: Path, config: Config) -> SdkSource | None:
    manifest = (root / MANIFEST).resolve()
    return next((sdk for sdk in config.sdks if sdk.manifest.resolve() == manifest), None)


def _has_matrix_hook(hooks: str) -> bool:
    return "handoff-matrix" in hooks or "handoff capabilities matrix" in hooks


def _read_text_if_exists(path: Path) -> str:
    return read_text(path) if path.is_file() else ""


def _append_to_file(path: Path, text: str) -> None:
    """Append to a file, with its own line endings."""
    content = path.read_bytes()
    if b"\0" in content:
        raise ConformanceError(f"{path.name} is not UTF-8. Save it as UTF-8 and run the command again.")
    newline = "\r\n" if b"\r\n" in content else "\n"
    with path.open("a", encoding="utf-8", newline=newline) as file:
        if content and not content.endswith(b"\n"):
            file.write("\n")
        file.write(text)
