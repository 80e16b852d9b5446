"""Rules that compare claims with the list of dimensions."""

from __future__ import annotations

from collections.abc import Iterator

from airflow_handoff.capabilities.checks.finding import SECTIONS, Finding, Rule, Subject
from airflow_handoff.capabilities.dimensions import known_dimensions


def unknown_dimension(subject: Subject) -> Iterator[Finding]:
    """Report misspelled and misplaced dimensions, and warn about those that Airflow may have added."""
    for section in SECTIONS:
        for name in map(str, subject.section(section)):
            keys = (section, name)
            dimension = subject.dimensions.by_name.get(name)
            if dimension is not None:
                if dimension.section != section:
                    message = f"`{name}` is not one of the {section}"
                    fix = f"Move it below `{dimension.section}:`."
                    yield subject.finding("unknown-dimension", keys, message, fix)
            elif problem := subject.mistake_in(name):
                yield subject.finding("unknown-dimension", keys, *problem)
            else:
                message = f"`{name}` is not a known dimension, so its tier and evidence are not checked"
                fix = "If Airflow has added it, upgrade Handoff from its repository. Otherwise remove it."
                yield subject.finding("unknown-dimension", keys, message, fix, warning=True)


def outdated_name(subject: Subject) -> Iterator[Finding]:
    """Warn about names from an earlier format than the rest of the manifest."""
    dimensions = known_dimensions().in_format(subject.dimensions.revision)
    for name, dimension in dimensions.by_any_name.items():
        current_keys = dimension.replaced_by or (dimension.key,)
        current_names = [dimensions.by_any_name[key].name for key in current_keys]
        if name in subject.declared and name in subject.dimensions.by_name and current_names != [name]:
            examples = " and ".join(_format_entry_example(current_name) for current_name in current_names)
            yield subject.finding(
                "outdated-name",
                (dimension.section, name),
                f"`{name}` is outdated in this manifest's format (Airflow {dimensions.revision})",
                f"Write {examples} instead.",
                warning=True,
            )


def _format_entry_example(name: str) -> str:
    """Show how a dimension is declared, such as ``entry: {mode: ...}`` for the name ``entry.mode``."""
    opening = name.replace(".", ": {")
    closing = "}" * name.count(".")
    return f"`{opening}: ...{closing}`"


def since_on_unsupported(subject: Subject) -> Iterator[Finding]:
    """Report ``since`` on an unsupported dimension."""
    for section, name, fields in subject.entries():
        if fields.get("supported") is False and fields.get("since") is not None:
            yield subject.finding(
                "since-on-unsupported",
                (section, name, "since"),
                f"`{name}` is not supported, but has `since: {fields['since']}`",
                f"Remove `since`, or write `supported: true` if {name} works.",
            )


def gate_contradiction(subject: Subject) -> Iterator[Finding]:
    """Report native Dag features that are claimed without support for native Dags."""
    gate = subject.dimensions.gate
    if subject.supported(gate.name):
        return
    for dimension in subject.dimensions.dimensions:
        if dimension.conditional and subject.supported(dimension.name):
            yield subject.finding(
                "gate-contradiction",
                (dimension.section, dimension.name),
                f"`{dimension.name}` requires `{gate.name}`, which is not supported",
                f"Write `supported: true` for {gate.name}, or `supported: false` here.",
            )


def must_not_met(subject: Subject) -> Iterator[Finding]:
    """
    Report MUST dimensions that are neither supported nor listed in ``unmet``.

    Dimensions that are newer than the manifest's format can be omitted.
    """
    for name in unmet_musts(subject):
        if name not in subject.unmet:
            section = subject.dimensions.by_name[name].section
            is_declared = subject.supported(name) is not None
            problem = "is not supported" if is_declared else "is not declared"
            yield subject.finding(
                "must-not-met",
                (section, name),
                f"`{name}` is a MUST, but {problem}",
                f"Implement it, or add '{name}' to `unmet` for this SDK in handoff.toml.",
            )


def stale_gap(subject: Subject) -> Iterator[Finding]:
    """Report entries in ``unmet`` that no longer apply."""
    for name in subject.unmet:
        if name not in unmet_musts(subject):
            yield subject.finding(
                "stale-gap",
                (),
                f"'{name}' is listed in `unmet`, but it is not an unmet MUST dimension",
                f"Remove '{name}' from `unmet` for this SDK in handoff.toml.",
            )


def unmet_musts(subject: Subject) -> tuple[str, ...]:
    """Return the MUST dimensions that the manifest does not claim."""
    dimensions = subject.dimensions
    supports_native_dags = subject.supported(dimensions.gate.name) is True
    names = []
    for dimension in dimensions.dimensions:
        if dimension.tier != "MUST" or subject.supported(dimension.name):
            continue
        if dimension.conditional and not supports_native_dags:
            continue
        if dimensions.includes(dimension) or dimension.name in subject.section(dimension.section):
            names.append(dimension.name)
    return tuple(names)


TIER_RULES: tuple[Rule, ...] = (
    unknown_dimension,
    outdated_name,
    since_on_unsupported,
    gate_contradiction,
    must_not_met,
    stale_gap,
)
