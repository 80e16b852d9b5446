"""The descriptions in ``scripts/reference/`` are complete, and the conformance cases link to the manual."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import yaml

from airflow_handoff.conformance.case import load_cases
from airflow_handoff.hitl.policy_fields import FIELDS

ROOT = Path(__file__).resolve().parents[3]
PROVIDER = ROOT / "provider" / "airflow_handoff"


def load_descriptions(name: str):
    """Return the content of a file in ``scripts/reference/``."""
    return yaml.safe_load((ROOT / "scripts" / "reference" / f"{name}.yaml").read_text(encoding="utf-8"))


def iter_calls(*names: str) -> Iterator[tuple[Path, ast.Call]]:
    """Yield the provider's calls of these functions, each with its file."""
    for path in PROVIDER.rglob("*.py"):
        source = path.read_text(encoding="utf-8")
        if not any(f"{name}(" in source for name in names):
            continue
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] in names:
                yield path, node


def test_every_code_of_the_doctor_is_described():
    """A new warning or error needs an entry in ``doctor.yaml``."""
    codes = set()
    for path, call in iter_calls("DoctorFinding"):
        code, level = call.args[:2]
        if isinstance(level, ast.Constant) and level.value == "ok":
            continue
        if isinstance(code, ast.Constant):
            codes.add(code.value)
        else:  # The module chooses among its codes.
            codes.update(re.findall(r'"([a-z]+(?:-[a-z]+)+)"', path.read_text(encoding="utf-8")))
    assert {"misspelt-keyword", "no-plugin"} <= codes
    described = {code for entry in load_descriptions("doctor") for code in entry["codes"]}
    assert codes - described - {"newest-known"} == set()  # That is a schema policy.


def test_every_metric_is_described():
    """A new metric needs an entry in ``telemetry.yaml``, with the type that it is emitted as."""
    types = {"increment_counter": "counter", "set_gauge": "gauge", "record_duration": "histogram"}
    emitted = {
        (ast.unparse(call.args[0]).rpartition(".")[2], types[ast.unparse(call.func).rpartition(".")[2]])
        for _, call in iter_calls(*types)
    }
    metrics = load_descriptions("telemetry")["metrics"]
    assert emitted == {(metric["constant"].rpartition(".")[2], metric["type"]) for metric in metrics}


def test_every_limit_is_read_from_the_code():
    """A literal number would become outdated."""
    for limits in load_descriptions("limits").values():
        for subject, limit, consequence in limits:
            remainder, constants = re.subn(r"\{.*?\}", "", limit)
            assert constants, subject
            assert not re.search(r"\d", remainder), subject
            assert consequence.endswith("."), subject


def test_every_policy_argument_has_a_row():
    """The tables omit an argument only if another one has it."""
    page = (ROOT / "docs/reference/arguments.md").read_text(encoding="utf-8")
    assert [name for name in FIELDS if f"\n| `{name}` |" not in page] == []


def test_conformance_cases_refer_to_existing_sections():
    """``handoff conformance explain`` prints these references."""
    for reference in {case.spec for case in load_cases()}:
        page, _, anchor = reference.partition("#")
        headings = re.findall(r"^#+ (.+)$", (ROOT / "docs" / page).read_text(encoding="utf-8"), re.MULTILINE)
        assert anchor in {heading.lower().replace(" ", "-") for heading in headings}, reference
