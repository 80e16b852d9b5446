"""Render the reference tables and examples in the docs. ``scripts/generate.py`` writes them."""

from __future__ import annotations

import ast
import json
import re
import runpy
import sys
import textwrap
from collections.abc import Iterable
from pathlib import Path

import generate_arguments
import generate_tables
import yaml
from generate_sdks import SDKS, load_dag_options

from airflow_handoff.capabilities.dimensions import load_known_dimensions
from airflow_handoff.capabilities.manifest import SCHEMA_FILE, build_json_schema
from airflow_handoff.compat.settings import BOUNDS
from airflow_handoff.conformance import probe
from airflow_handoff.get_provider_info import get_provider_info
from airflow_handoff.hitl import export
from airflow_handoff.hitl.intake import Intake, TaskPhase, decide_intake
from airflow_handoff.wire.messages import REQUESTS
from airflow_handoff.wire.reference import render_sections
from airflow_handoff.wire.requests import TERMINAL

ROOT = Path(__file__).resolve().parents[1]


def fill_markers(page: Path, **texts: str) -> str:
    """Return a page with each text between the markers of its name."""
    content = page.read_text(encoding="utf-8")
    for name, text in texts.items():
        begin, end = (f"<!-- {name}:{word} -->\n" for word in ("begin", "end"))
        before, rest = content.split(begin)
        content = f"{before}{begin}\n{text}\n{end}{rest.split(end)[1]}"
    return content


def render_benchmarks(function_name: str) -> str:
    """Return what a function of ``benchmark_table.py`` renders."""
    return str(runpy.run_path(str(ROOT / "scripts" / "benchmark_table.py"))[function_name]())


def render_options_table() -> str:
    """Return the table of Dag and task options. The SDKs' API documentation describes each."""
    lines = ["| Applies to | Options |", "|---|---|"]
    for kind, options in load_dag_options().items():
        names = ", ".join(f"`{name}`" for name in options)
        lines.append(f"| {kind.capitalize()} | {names} |")
    return "\n".join(lines) + "\n"


def render_patches_table(reach: str) -> str:
    """Return a table of Handoff's changes to Airflow that have this reach."""
    from airflow_handoff._airflow.patches import PATCHES

    lines = ["| Name | Component | Change | Purpose |", "|---|---|---|---|"]
    for component, group in PATCHES.items():
        for patch in (candidate for candidate in group if candidate.reach == reach):
            where = component if patch.versions == "All" else f"{component} ({patch.versions})"
            setting = f" Controlled by `[handoff] {patch.setting}`." if patch.setting else ""
            lines.append(f"| `{patch.name}` | {where} | {patch.change}{setting} | {patch.purpose} |")
    return "\n".join(lines) + "\n"


def render_findings() -> str:
    """Return a section for each finding of ``handoff check``."""
    from airflow_handoff._checks.checks import CHECKS

    sections = []
    for check in sorted(CHECKS, key=lambda check: check.name):
        function = check.check_request or check.check_dag or check.find_errors
        description = " ".join(str(function.__doc__).replace("``", "`").split())
        logged = " The task's log reports it too." if check.check_request else ""
        sections.append(f"## {check.name}\n\n{description}{logged}\n\n**Remedy:** {check.remedy}\n")
    return "\n".join(sections)


def render_intake_table() -> str:
    """Return what happens to an answer in each phase of its task."""
    labels = {
        Intake.SAVE: "Saved",
        Intake.DELAY_WHILE_RUNNING: "Delayed",
        Intake.DELAY_WHILE_COUNTING: "Delayed",
        Intake.REFUSE_CLOSED: "Refused",
        Intake.REFUSE_LATE: "Refused",
        Intake.REFUSE_PAUSED: "Turned away",
    }
    columns = {"In time": {}, "In time, Dag paused": {"is_paused": True}, "Late": {"is_late": True}}
    lines = [f"| Situation | {' | '.join(columns)} |", "|---" * (len(columns) + 1) + "|"]
    for phase in TaskPhase:
        cells = []
        for facts in columns.values():
            label = labels[decide_intake(phase, **facts)]
            vote_label = labels[decide_intake(phase, **facts, is_partial_vote=True)]
            if vote_label != label:
                label += f" (partial vote: {vote_label.lower()})"
            cells.append(label)
        lines.append(f"| {phase.value} | {' | '.join(cells)} |")
    return "\n".join(lines) + "\n"


def render_differences() -> str:
    """Return the list of differences that the differential test allows."""
    entries = yaml.safe_load((ROOT / "tests" / "system" / "differential" / "expected.yaml").read_text())
    return "".join(f"- {entry['difference']}\n" for entry in entries)


def render_operations_table() -> str:
    """Return the table of task operations and their names in each SDK."""
    lines = ["| Operation | Python | Rust | Go |", "|---|---|---|---|"]
    for operation in yaml.safe_load((SDKS / "operations.yaml").read_text()):
        names = (", ".join(f"`{name}`" for name in operation[sdk]) for sdk in ("python", "rust", "go"))
        lines.append(f"| {' | '.join([operation['do'], *names])} |")
    return "\n".join(lines) + "\n"


def render_dimensions_table() -> str:
    """Return the table that describes the rows of the compatibility matrix."""
    lines = ["| Dimension | Description | Since |", "|---|---|---|"]
    listed = load_known_dimensions().newest
    for group in listed.groups:
        lines += [
            f"| `{dimension.name}` | {dimension.description}. | {dimension.since} |"
            for dimension in listed.list_group_dimensions(group)
        ]
    return "\n".join(lines) + "\n"


#: The topics of the message index. A request belongs to the first whose pattern is in its name.
TOPICS = {
    "XComs": "XCom", "Variables, connections and secrets": "Variable|Connection|Secret",
    "Human input": "HITL", "State stores": "StateStore", "Assets": "Asset|Inlets",
    "Dags and Dag runs": "Dag|DR", "Task instances and other": "",
}  # fmt: skip


def render_message_index() -> str:
    """Return a table of links to all requests, by topic."""
    links: dict[str, list[str]] = {topic: [] for topic in ("Terminal messages", *TOPICS)}
    for name, cls in REQUESTS.items():
        topic = next(topic for topic, pattern in TOPICS.items() if re.search(pattern, name))
        links["Terminal messages" if issubclass(cls, TERMINAL) else topic].append(
            f"[{name}](#{name.lower()})"
        )
    rows = [f"| {topic} | {', '.join(topic_links)} |" for topic, topic_links in links.items()]
    return "\n".join(["| Topic | Requests |", "|---|---|", *rows]) + "\n"


def link_repeated_tables(text: str) -> str:
    """Replace each repeated table of several fields with a link to the section that has it first."""
    first_sections: dict[str, str] = {}
    for name, table in re.findall(r"^### (\w+)\n\n.*\n\n((?:\|.*\n){4,})", text, flags=re.M):
        first = first_sections.setdefault(table, name)
        if first != name:
            before, heading, section = text.partition(f"### {name}\n")
            link = f"It has the same fields as [{first}](#{first.lower()}).\n"
            text = before + heading + section.replace(table, link, 1)
    return text


def render_message_sections() -> str:
    """Return the sections of ``handoff wire reference``, without what the page says once for all of them."""
    text = render_sections().replace(", or an error.", ".").replace(" Reply: an empty body.", "")
    text = link_repeated_tables(text.replace("| no, `null` |", "| no |"))
    # A table in which every row ends with an empty cell does not need that column.
    text = re.sub(
        r"^\| Field \| Type \| Required \| Since \|\n.*\n((?:\|.*\|  \|\n)+)(?!\|)",
        lambda match: "| Field | Type | Required |\n| --- | --- | --- |\n" + match[1].replace("  |\n", "\n"),
        text,
        flags=re.M,
    )
    # Neither does one in which every field is required.
    text = re.sub(
        r"^\| Field \| Type \| Required \|\n.*\n((?:\|.*\| yes \|\n)+)(?!\|)",
        lambda match: "| Field | Type |\n| --- | --- |\n" + match[1].replace(" yes |\n", "\n"),
        text,
        flags=re.M,
    )
    return text.replace(" --- ", "---")  # As in the manual's other tables.


def render_settings_table() -> str:
    """Return the table of settings, from the provider metadata."""
    rows = ["| Setting | Default | Range | Description |", "|---|---|---|---|"]
    for name, option in get_provider_info()["config"]["handoff"]["options"].items():
        default = f"`{option['default']}`" if option["default"] else ""
        bounds = "{:,} to {:,}".format(*BOUNDS[name]) if name in BOUNDS else ""
        rows.append(f"| `{name}` | {default} | {bounds} | {option['description']} |")
    return "\n".join(rows) + "\n"


def render_routes_table() -> str:
    """Return the table of endpoints, from their OpenAPI description."""
    from fastapi import FastAPI  # Slow to import.

    from airflow_handoff.server.api.rest import router

    app = FastAPI()
    app.include_router(router)
    document = app.openapi()
    rows = ["| Endpoint | Description | Parameters |", "|---|---|---|"]
    for path, operations in document["paths"].items():
        if path.replace("/dags/{dag_id}", "") in document["paths"] and "/dags/" in path:
            continue  # A variant of another endpoint, with the Dag ID.
        for method, operation in operations.items():
            body = (
                operation.get("requestBody", {})
                .get("content", {})
                .get("application/json", {})
                .get("schema", {})
            )
            if "$ref" in body:
                body = document["components"]["schemas"][body["$ref"].rpartition("/")[2]]
            fields = sorted(body.get("properties", {}), key=lambda name: name not in body.get("required", ()))
            query = [
                parameter["name"]
                for parameter in operation.get("parameters", [])
                if parameter["in"] == "query"
            ]
            parameters = [*(f"`{name}`" for name in fields), *(f"`?{name}=`" for name in query[:8])]
            more = " and more" if len(query) > 8 else ""
            summary = operation["description"].splitlines()[0].replace("``", "`")
            rows.append(f"| `{method.upper()} {path}` | {summary} | {', '.join(parameters)}{more} |")
    return "\n".join(rows) + "\n"


#: A code block that is copied from a named region of an example Dag.
EXAMPLE = re.compile(r"(<!-- (example_dags/[\w/]+\.py): (\w+) -->\n```python\n).*?(?=^```$)", re.M | re.S)


def render_example(path: str, region: str) -> str:
    """Return a region of an example, below the imports that it needs."""
    source = (ROOT / path).read_text(encoding="utf-8")
    snippet = source.partition(f"# [START {region}]\n")[2].partition(f"# [END {region}]")[0]
    snippet = textwrap.dedent(snippet).strip()
    used = {node.id for node in ast.walk(ast.parse(snippet)) if isinstance(node, ast.Name)}
    imports: dict[bool, list[str]] = {True: [], False: []}
    for node in ast.parse(source).body:
        if isinstance(node, ast.ImportFrom):
            node.names = [alias for alias in node.names if alias.name in used]
            is_stdlib = str(node.module).partition(".")[0] in sys.stdlib_module_names
            imports[is_stdlib] += [ast.unparse(node)] if node.names else []
    head = "\n\n".join("\n".join(lines) for lines in imports.values() if lines)
    gap = "\n\n\n" if snippet.startswith(("@", "class ", "def ")) else "\n\n"
    return f"{head}{gap}{snippet}\n".lstrip()


def update_examples(page: str) -> str:
    """Return a page with its examples updated."""
    return EXAMPLE.sub(lambda match: match[1] + render_example(match[2], match[3]), page)


def render_export_columns(columns: Iterable[export.Column]) -> str:
    """Return the table of the columns of a sheet in the export for auditors."""
    rows = [f"| {column.heading} | `{column.name}` | {column.description} |" for column in columns]
    return "\n".join(["| Column | Field | Content |", "|---|---|---|", *rows]) + "\n"


def render_outputs() -> dict[Path, str]:
    """Return the content of each page with generated parts, and of the manifest schema."""
    docs = ROOT / "docs"
    pages = {page: page.read_text(encoding="utf-8") for page in docs.glob("[!_]*/*.md")}
    tables = {
        "reference/export.md": {
            "decisions": render_export_columns(export.COLUMNS.values()),
            "changes": render_export_columns(
                column for name, column in export.CHANGE_COLUMNS.items() if name not in export.COLUMNS
            ),
        },
        "reference/findings.md": {"findings": render_findings()},
        "reference/answers.md": {"intake": render_intake_table()},
        "reference/arguments.md": generate_arguments.render_operator_tables(),
        "reference/cli.md": {
            "commands": generate_tables.render_commands(),
            "codes": generate_tables.render_exit_codes(),
        },
        "reference/doctor.md": {"codes": generate_tables.render_doctor_codes()},
        "reference/limits.md": {"limits": generate_tables.render_limits()},
        "reference/telemetry.md": generate_tables.render_telemetry(),
        "language-sdks/compatibility-matrix.md": {
            "operations": render_operations_table(),
            "dimensions": render_dimensions_table(),
        },
        "language-sdks/conformance.md": {"probe": f"{probe.DESCRIPTION}\n"},
        "reference/coordinators.md": {
            "arguments": generate_arguments.render_coordinator_tables(),
            "options": render_options_table(),
        },
        "operations/airflow-changes.md": {
            "shared": render_patches_table("shared"),
            "patches": render_patches_table("handoff"),
            "differences": render_differences(),
        },
        "contributing/architecture.md": {"patches": render_patches_table("internal")},
        "reference/benchmarks.md": {"results": render_benchmarks("render_headlines")},
        "reference/messages.md": {"index": render_message_index(), "messages": render_message_sections()},
        "reference/rest-api.md": {"routes": render_routes_table()},
        "reference/settings.md": {"settings": render_settings_table()},
    }
    pages |= {docs / name: fill_markers(docs / name, **texts) for name, texts in tables.items()}
    return {
        **{page: update_examples(text) for page, text in pages.items()},
        ROOT / "benchmarks/README.md": fill_markers(
            ROOT / "benchmarks/README.md", results=render_benchmarks("render_table")
        ),
        SCHEMA_FILE: json.dumps(build_json_schema(), indent=2) + "\n",
    }
