"""Generate and check the files that a new language SDK needs in a checkout of Handoff."""

from __future__ import annotations

import re
import textwrap
from dataclasses import dataclass
from pathlib import Path

import yaml

from airflow_handoff._scaffold.template import render_folder
from airflow_handoff.capabilities.config import read_config
from airflow_handoff.capabilities.dimensions import load_known_dimensions
from airflow_handoff.capabilities.modes import group_by_entry_and_mode
from airflow_handoff.capabilities.project import Project
from airflow_handoff.capabilities.render.markdown import escape_markdown
from airflow_handoff.conformance.case import group_tasks_by_tier, load_cases
from airflow_handoff.conformance.session import DEFAULT_SCHEMA
from airflow_handoff.conformance.target import DAGS, TASKS
from airflow_handoff.exceptions import ConformanceError

CONFIG_FILE = "handoff.toml"
_NAME_PATTERN = re.compile(r"[a-z][a-z0-9]*")
#: Headings for the task checklist in TARGET.md.
_TIER_HEADINGS = {
    "MUST": "Required tasks (`--only MUST`)",
    "SHOULD": "Recommended tasks",
    "MAY": "Optional tasks, for the dimension in parentheses",
}


@dataclass(frozen=True)
class ScaffoldFile:
    """
    A file that a language SDK needs.

    :param path: The path relative to the repository root.
    :param description: A description for ``--check``.
    :param text: The initial content.
    :param placeholder: Placeholder text that shows the file is unfinished.
    :param remaining_work: A description of the remaining work.
    """

    path: str
    description: str
    text: str
    placeholder: str = ""
    remaining_work: str = ""


def find_checkout(start: Path) -> Path | None:
    """Return the root of the Handoff checkout that contains a directory, if there is one."""
    for folder in (start, *start.parents):
        if (folder / "provider" / "airflow_handoff" / "coordinators").is_dir():
            return folder
    return None


def write_sdk_files(root: Path, name: str, title: str | None = None) -> list[str]:
    """
    Create the missing files, regenerate the matrices, and return the paths written.

    :param title: The display name of the language.
    :raises ConformanceError: If the name does not consist of lowercase letters and digits.
    """
    written_paths = []
    for scaffold_file in build_scaffold_files(name, title):
        path = root / scaffold_file.path
        if path.exists():
            continue
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(scaffold_file.text, encoding="utf-8")
        written_paths.append(scaffold_file.path)
    config_path = root / CONFIG_FILE
    if not _is_sdk_configured(root, name):
        existing_text = config_path.read_text(encoding="utf-8").rstrip("\n")
        entry = render_config_entry(f"sdks/{name}/capabilities.yaml")
        config_path.write_text(f"{existing_text}\n{entry}", encoding="utf-8")
        written_paths.append(CONFIG_FILE)
    config = read_config(config_path)
    matrix_paths = Project(config.sdks, config.features, config.style).update_targets(config.targets)
    return written_paths + [str(path.relative_to(root)) for path in matrix_paths]


def list_missing_files(root: Path, name: str) -> list[str]:
    """Return a message for each missing file or configuration entry."""
    messages = [
        f"{scaffold_file.path}: {scaffold_file.description}"
        for scaffold_file in build_scaffold_files(name)
        if not (root / scaffold_file.path).is_file()
    ]
    if not _is_sdk_configured(root, name):
        messages.append(f"{CONFIG_FILE}: its manifest")
    return messages


def list_remaining_steps(root: Path, name: str) -> list[str]:
    """Return a message for each file that still contains a placeholder."""
    steps = []
    for scaffold_file in build_scaffold_files(name):
        path = root / scaffold_file.path
        if not scaffold_file.placeholder or not path.is_file():
            continue
        if scaffold_file.placeholder in path.read_text(encoding="utf-8"):
            steps.append(f"{scaffold_file.path}: {scaffold_file.remaining_work}")
    return steps


def _is_sdk_configured(root: Path, name: str) -> bool:
    manifest = (root / f"sdks/{name}/capabilities.yaml").resolve()
    return any(sdk.manifest.resolve() == manifest for sdk in read_config(root / CONFIG_FILE).sdks)


def build_scaffold_files(name: str, title: str | None = None) -> tuple[ScaffoldFile, ...]:
    """
    Return the files that a language SDK needs.

    :raises ConformanceError: If the name does not consist of lowercase letters and digits.
    """
    display_title = format_display_name(name, title)
    texts = render_folder("new-language", {"name": name, "title": display_title})
    return (
        ScaffoldFile(
            f"sdks/{name}/capabilities.yaml",
            "the manifest",
            render_manifest(name),
            placeholder="  success: {supported: false}\n",
            remaining_work="the SDK's capabilities, starting with `success`",
        ),
        ScaffoldFile(
            f"sdks/{name}/conformance/TARGET.md", "the conformance target", render_target_guide(display_title)
        ),
        ScaffoldFile(
            f"docs/language-sdks/sdk-{name}.md",
            "the user guide",
            texts["guide.md"],
            placeholder="*To be written: ",
            remaining_work="how to write and build a task",
        ),
        ScaffoldFile(
            f"tests/system/programs/test_sdk_{name}.py",
            "the system test",
            texts["system_test.py"],
            placeholder='\nBUILD = ""\n',
            remaining_work="BUILD, the command that builds the `double` task",
        ),
    )


def format_display_name(name: str, title: str | None) -> str:
    """
    Return the name of a language as Markdown.

    :raises ConformanceError: If the name does not consist of lowercase letters and digits.
    """
    if not _NAME_PATTERN.fullmatch(name):
        hint = ". Use --title for the display name." if name else ""
        raise ConformanceError(
            f"The language name must consist of lowercase letters and digits, got {name!r}{hint}"
        )
    return escape_markdown(title or name.capitalize())


def render_manifest(name: str, schema: str = DEFAULT_SCHEMA) -> str:
    """Return a capability manifest that claims nothing."""
    needs_quotes = yaml.safe_load(name) != name  # For example, YAML reads "no" as a boolean.
    yaml_name = repr(name) if needs_quotes else name
    lines = [
        f"sdk: {yaml_name}",
        "min_airflow_version: '3.3'",
        f"supervisor_schema_version: '{schema}'",
    ]
    if schema != DEFAULT_SCHEMA:
        lines.append(f"oldest_schema_version: '{DEFAULT_SCHEMA}'")
    dimensions = load_known_dimensions().released
    for section in ("states", "capabilities"):
        lines.append(f"{section}:")
        for entry, modes in group_by_entry_and_mode(dimensions.list_section_names(section)).items():
            if "" in modes:
                lines.append(f"  {entry}: {{supported: false}}")
            else:
                lines += [f"  {entry}:", *(f"    {mode}: {{supported: false}}" for mode in sorted(modes))]
    return "\n".join(lines) + "\n"


def render_target_guide(title: str, schema: str = DEFAULT_SCHEMA) -> str:
    """Return the description of the conformance target, with a checklist of its tasks."""
    parts = [
        f"# Conformance target for {title}\n\n"
        "Write one program that implements these tasks in the Dag `conformance`. Start with `succeed`, run\n"
        "`handoff conformance run --only handshake/succeeds -- COMMAND`, and then add one task at a time.\n"
        "Report any other task as `removed`.\n\n"
        "Before it connects, the program must log `loading` at info level to the logger `conformance.load`.\n"
    ]
    newest = load_known_dimensions().released
    cases = [case.convert_to_format(newest) for case in load_cases()]
    for tier, tasks in group_tasks_by_tier(cases, schema).items():
        heading = _TIER_HEADINGS.get(tier, f"Tasks that require supervisor schema {tier}")
        parts.append(f"\n## {heading}\n\n")
        for task, dimensions in tasks.items():
            summary, _, table = TASKS[task].partition("\n\n")
            line = f"- [ ] `{task}`: {summary}"
            if tier != "MUST":
                line += "".join(f" (`{name}`)" for name in dimensions)
            parts.append(f"{line}\n")
            if table:
                parts.append(f"\n{textwrap.indent(table, '  ')}\n")
    parts.append(f"\n## Native Dags (`{newest.gate.name}`)\n\n{DAGS}")
    return "".join(parts)


def render_config_entry(manifest: str) -> str:
    """Return the entry of ``handoff.toml`` for a manifest that claims nothing."""
    dimensions = load_known_dimensions().released.dimensions
    unmet_lines = "".join(
        f'  "{dimension.name}",\n'
        for dimension in dimensions
        if dimension.tier == "MUST" and not dimension.conditional
    )
    return (
        f'\n[[sdks]]\nmanifest = "{manifest}"\n'
        "# Requirements not met yet. `handoff capabilities check --fix` removes entries once they are met.\n"
        f"unmet = [\n{unmet_lines}]\n"
    )
