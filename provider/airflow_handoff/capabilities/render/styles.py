"""The wording and marks of each table style."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from airflow_handoff.capabilities.claims import Status
from airflow_handoff.capabilities.dimensions import Dimension


@dataclass(frozen=True)
class Style:
    """
    A table style.

    :param inline_evidence: Whether to show the evidence in each cell instead of in footnotes.
    :param legend: The explanation of the marks, in which ``{gate}`` is the name of the gate dimension.
    :param describe_dimension: Returns the tooltip for a dimension.
    :param explain_dimension: Returns the reference paragraph for a dimension, given the name of the gate.
    """

    inline_evidence: bool
    marks: Mapping[Status, str]
    legend: str
    feature_legend: str
    page_title: str
    group_titles: Mapping[str, str]
    describe_dimension: Callable[[Dimension], str]
    explain_dimension: Callable[[Dimension, str], str]


def _explain_compact(dimension: Dimension, gate: str) -> str:
    prefix = "Reported with " if dimension.group == "states" else ""
    condition = f" if {gate} is supported" if dimension.conditional else ""
    note = ""
    if dimension.gate:
        note = " The other native Dag dimensions apply only if this one is supported."
    return (
        f"{prefix}{dimension.description}. Tier: {dimension.tier}{condition}. "
        f"Added in specification revision {dimension.since}.{note}"
    )


COMPACT = Style(
    inline_evidence=False,
    marks={
        Status.PROVEN: "✓",
        Status.FAILING: "✗",
        Status.UNPROVEN: "?",
        Status.UNSUPPORTED: "—",
        Status.NOT_APPLICABLE: "n/a",
        Status.UNDECLARED: "○",
    },
    legend=(
        "✓ verified by conformance tests; ✗ claimed but failing; ? claimed but not verified; "
        "— not supported; ○ not declared; n/a requires native Dags. "
        "Tiers marked † apply only to SDKs that support native Dags."
    ),
    feature_legend="✓ means that the feature passed the system tests on a real Airflow of that version.",
    page_title="Language SDK compatibility matrix",
    group_titles={
        "states": "Task instance states",
        "runtime": "Runtime capabilities",
        "native": "Native Dags",
    },
    describe_dimension=lambda dimension: dimension.description,
    explain_dimension=_explain_compact,
)

# Do not reword the detailed style. Users commit its output, and `--check` compares it byte for byte.
_DETAILED_DESCRIPTIONS = {
    "mixed-lang-stub-target": "runs a task declared with @task.stub in a Python Dag",
    "taskflow-binding": "literal and XCom arguments of the stub call reach the function's parameters",
    "task-logging": "stdout, stderr and structured records reach the task log through --logs",
    "xcom-read-write": "XComs across the Python boundary, both ways",
    "connection-read": "a connection by id",
    "variable-read-write": "variables: read, write, delete",
    "self-contained-bundle": "dag_id, task_id and the rest are embedded in the artifact itself",
    "retry-policy": "task code inspects a failure and overrides retry or fail, and the delay",
    "task-state-store": "values that belong to the task and outlive a try: read, write, delete",
    "asset-state-store": "values that belong to an asset: read, write, delete",
    "asset-event-emit": "events of the task's outlet assets, with extra data",
    "asset-event-read": "past events of an asset or an asset alias",
    "native-dag-authoring": "a whole Dag is written in the language, with no Python file",
    "task-args": "a task is called with arguments",
    "dag-params": "a Dag declares params and its tasks read them",
    "taskflow-dependencies": "passing a task's result to another one orders the two",
    "branching": "a task chooses which of the following ones run",
    "dag-test": "a Dag runs in one local process, without a deployment",
    "task-group": "tasks are gathered into named groups",
    "dynamic-task-mapping": "a task is expanded over a value known only at run time",
    "asset-inlets-outlets": "tasks declare the assets they read and write",
    "asset-scheduling": "a Dag is scheduled by assets",
    "object-store": "files in object storage through Airflow's connections",
}


def _describe_detailed(dimension: Dimension) -> str:
    return _DETAILED_DESCRIPTIONS.get(dimension.key, dimension.description)


def _explain_detailed(dimension: Dimension, gate: str) -> str:
    verb = "Reported with" if dimension.group == "states" else "Means:"
    condition = f", while {gate} is supported" if dimension.conditional else ""
    note = ""
    if dimension.gate:
        note = " While it is not supported, the dimensions that depend on it are n/a."
    description = _describe_detailed(dimension)
    return f"{dimension.tier}{condition}; on the list since {dimension.since}. {verb} {description}.{note}"


DETAILED = Style(
    inline_evidence=True,
    marks={
        Status.PROVEN: "✓",
        Status.FAILING: "✗",
        Status.UNPROVEN: "unproven",
        Status.UNSUPPORTED: "no",
        Status.NOT_APPLICABLE: "n/a",
        Status.UNDECLARED: "undeclared",
    },
    legend=(
        "✓ is shown only with its evidence: the cases that passed, the SDK version that ran them, and the "
        "supervisor schema. “unproven” is claimed, and no case of that version and schema shows it. "
        "“undeclared” is not mentioned by the SDK. “n/a” needs {gate}, which the SDK does not "
        "support; a tier with † applies only with it."
    ),
    feature_legend=(
        "✓ is shown only where the system tests ran the feature on a real Airflow of that version and passed."
    ),
    page_title="What language SDKs can do",
    group_titles={
        "states": "Task instance states",
        "runtime": "While a task runs",
        "native": "Writing a whole Dag",
    },
    describe_dimension=_describe_detailed,
    explain_dimension=_explain_detailed,
)

STYLES = {"compact": COMPACT, "detailed": DETAILED}
