"""A new language: everything that it needs in this repository, written from templates, and checked."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from airflow_handoff.capabilities.config import read_config
from airflow_handoff.capabilities.dimensions import known_dimensions
from airflow_handoff.capabilities.project import Project
from airflow_handoff.capabilities.render.markdown import escape
from airflow_handoff.conformance.case import load_cases, needed_tasks
from airflow_handoff.conformance.session import SCHEMA
from airflow_handoff.conformance.target import DAGS, TASKS
from airflow_handoff.exceptions import ConformanceError

CONFIG = "handoff.toml"
_NAME = re.compile(r"[a-z][a-z0-9]*")
#: The headings of a target's list.
_TIERS = {
    "MUST": "Every SDK has these (`--only MUST`)",
    "SHOULD": "It should have these",
    "MAY": "It may have these, for the dimension in brackets",
}


@dataclass(frozen=True)
class Piece:
    """One file that a language needs.

    :param path: relative to the repository.
    :param what: in words, for ``--check``.
    :param text: what it begins with.
    :param start: a text that is in the file until its author has gone on with it.
    :param left: what that author still has to write.
    """

    path: str
    what: str
    text: str
    start: str = ""
    left: str = ""


def find_repository(start: Path) -> Path:
    """Return the checkout that a folder is in.

    :raises ConformanceError: where it is in none.
    """
    for folder in (start, *start.parents):
        if (folder / "provider" / "airflow_handoff" / "coordinators").is_dir():
            return folder
    raise ConformanceError(
        f"{start} is not in a checkout of airflow-provider-handoff: a new language is written into one"
    )


def write_language(root: Path, name: str, title: str | None = None) -> list[str]:
    """Write every piece that is not there yet, render the tables, and return the paths that were written.

    :param title: the language's name as its users write it.
    :raises ConformanceError: for a name that is no word of small letters and digits.
    """
    written = []
    for piece in pieces(name, title):
        path = root / piece.path
        if path.exists():
            continue
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(piece.text, encoding="utf-8")
        written.append(piece.path)
    config = root / CONFIG
    if not _is_listed(root, name):
        listed = config.read_text(encoding="utf-8").rstrip("\n") + "\n" + _entry(name)
        config.write_text(listed, encoding="utf-8")
        written.append(CONFIG)
    read = read_config(config)
    tables = Project(read.sdks, read.features).render(read.targets)
    return written + [str(path.relative_to(root)) for path in tables]


def missing(root: Path, name: str) -> list[str]:
    """Return what a language lacks, one line each."""
    found = [f"{piece.path}: {piece.what}" for piece in pieces(name) if not (root / piece.path).is_file()]
    return found if _is_listed(root, name) else [*found, f"{CONFIG}: its manifest"]


def unwritten(root: Path, name: str) -> list[str]:
    """Return what only the language's author can write, and has not yet, one line each."""
    return [
        f"{piece.path}: {piece.left}"
        for piece in pieces(name)
        if piece.start
        and (root / piece.path).is_file()
        and piece.start in (root / piece.path).read_text(encoding="utf-8")
    ]


def _is_listed(root: Path, name: str) -> bool:
    manifest = (root / f"sdks/{name}/capabilities.yaml").resolve()
    return any(sdk.manifest.resolve() == manifest for sdk in read_config(root / CONFIG).sdks)


def pieces(name: str, title: str | None = None) -> tuple[Piece, ...]:
    """Return every file that a language needs.

    :raises ConformanceError: for a name that is no word of small letters and digits.
    """
    if not _NAME.fullmatch(name):
        hint = "; its name for readers is --title" if name else ""
        raise ConformanceError(f"a language is named by small letters and digits, and {name!r} came{hint}")
    shown = escape(title or name.capitalize())
    made: Callable[[str], str] = lambda text: text.replace("@name@", name).replace("@Title@", shown)  # noqa: E731
    return (
        Piece(
            f"sdks/{name}/capabilities.yaml", "the manifest", _manifest(name),
            start="  success: {supported: false}\n", left="what the SDK can do; it claims no success yet",
        ),
        Piece(f"sdks/{name}/conformance/TARGET.md", "the conformance target", _target(shown)),
        Piece(
            f"docs/language-sdks/sdk-{name}.md", "the page for its users", made(_PAGE),
            start=_TO_COME, left="how a task is written and built",
        ),
        Piece(
            f"tests/system/test_sdk_{name}.py", "the system test", made(_SYSTEM_TEST),
            start='\nBUILD = ""\n', left="BUILD, the command for the program with the task `double`",
        ),
    )  # fmt: skip


def _manifest(name: str) -> str:
    lines = [
        f"sdk: {name}",
        "min_airflow_version: '3.3'",
        f"supervisor_schema_version: '{SCHEMA}'",
        "states:",
    ]
    dimensions = known_dimensions()
    for section in ("states", "capabilities"):
        if section == "capabilities":
            lines.append("capabilities:")
        found = (d for d in dimensions.dimensions if d.section == section and not d.conditional)
        lines += [f"  {dimension.name}: {{supported: false}}" for dimension in found]
    return "\n".join(lines) + "\n"


def _target(title: str) -> str:
    parts = [
        f"# The target of the conformance kit, in {title}\n\n"
        "One program with these tasks in the Dag `conformance`. Begin with `succeed`, run\n"
        "`handoff conformance run --only handshake/succeeds -- COMMAND`, and go on task by task.\n\n"
        "It also writes the record `loading` at info to the logger `conformance.load` before it connects.\n"
    ]
    for tier, needed in needed_tasks(load_cases(), SCHEMA).items():
        heading = _TIERS.get(tier, f"Not before supervisor schema {tier}")
        parts.append(f"\n## {heading}\n\n")
        for task, dimensions in needed.items():
            shown = "" if tier == "MUST" else "".join(f" (`{name}`)" for name in dimensions)
            parts.append(f"- [ ] `{task}`: {TASKS[task]}{shown}\n")
    parts.append(f"\n## Whole Dags (`native-dag-authoring`)\n\n{DAGS}")
    return "".join(parts)


_TO_COME = "*To be written: a task in this language, and the command that builds it.*"
_PAGE = f"""# Tasks in @Title@

The SDK is `sdks/@name@`; [the matrix](compatibility-matrix.md) shows what it can do.

{_TO_COME}

`handoff bundle pack PROGRAM --metadata METADATA.yaml -o /opt/airflow/bundles/NAME` makes a bundle of the program
([bundles](bundles.md)). Airflow finds it by its Dag where its coordinator is configured:

```ini
[sdk]
coordinators = {{"programs": {{"classpath": "airflow_handoff.coordinators.ExecutableCoordinator", "kwargs": {{"executables_root": ["/opt/airflow/bundles"], "takes_arguments": false}}}}}}
queue_to_coordinator = {{"@name@": "programs"}}
```

In the Dag the task is a stub of that queue:

```python
@task.stub(queue="@name@")
def double(): ...
```

[Coordinators](coordinators.md) have more settings, and [`@task.runtime`](task-runtime.md) is the way for Airflow before 3.3.
"""
_SYSTEM_TEST = '''"""`sdks/@name@` on the real Airflow: trigger, wait, all success, one XCom, and what the log says.

The program has the task `double` of the Dag `sdks_@name@`. It logs `doubling in @name@` at info, and returns
each number of the task `numbers` twice as large.
"""

from __future__ import annotations

import shutil

import pytest

from airflow_handoff.bundles.metadata import BundleMetadata, DagEntry, Sdk
from airflow_handoff.bundles.readers import pack_executable
from tests.system.foreign import CACHE
from tests.system.languages import SCHEMA, available, run
from tests.system.stack import ROOT

pytestmark = pytest.mark.since("3.3")

#: What builds the program, run in `sdks/@name@`; {program} is the file that it writes.
BUILD = ""


def build() -> None:
    """Put the bundle of the Dag `sdks_@name@` where the coordinator looks for it."""
    assert BUILD, "write into BUILD what builds the program with the task `double`"
    root, program = CACHE / "@name@" / "root", CACHE / "@name@" / "program"
    shutil.rmtree(root, ignore_errors=True)
    root.mkdir(parents=True)
    run([word.format(program=program) for word in BUILD.split()], ROOT / "sdks" / "@name@")
    sdk = Sdk(language="@name@", version="0.1.0", supervisor_schema_version=SCHEMA)
    metadata = BundleMetadata(sdk=sdk, dags={"sdks_@name@": DagEntry(tasks=("double",))})
    pack_executable(program, root / "sdks_@name@", metadata)


def test_a_task_in_@name@(stack):
    """The run succeeds, its XCom is doubled, and the program's own record is in the task log."""
    available(build)
    stack.wait_dag("sdks_@name@")
    run_id = stack.trigger("sdks_@name@")
    state = stack.wait_run("sdks_@name@", run_id, timeout=300)
    assert state == "success", stack.describe("sdks_@name@", run_id)
    assert stack.xcom("sdks_@name@", run_id, "double") == [2, 4, 6]
    assert "doubling in @name@" in stack.task_log("sdks_@name@", run_id, "double")
'''


def _entry(name: str) -> str:
    known = known_dimensions().dimensions
    musts = "".join(f'  "{one.name}",\n' for one in known if one.tier == "MUST" and not one.conditional)
    return (
        f'\n[[sdks]]\nmanifest = "sdks/{name}/capabilities.yaml"\n'
        "# What is not met yet; `handoff capabilities check --fix` removes what is.\n"
        f"unmet = [\n{musts}]\n"
    )
