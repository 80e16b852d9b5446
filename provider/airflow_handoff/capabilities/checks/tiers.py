"""Rules that compare claims with the list of dimensions."""

from __future__ import annotations

from collections.abc import Iterator

from airflow_handoff.capabilities.checks.finding import SECTIONS, Finding, Rule, Subject, nearest


def unknown_dimension(subject: Subject) -> Iterator[Finding]:
    """Report dimensions that are unknown or in the wrong section."""
    for section in SECTIONS:
        for name in map(str, subject.section(section)):
            dimension = subject.dimensions.by_name.get(name)
            if dimension is not None and dimension.section == section:
                continue
            if dimension is not None:
                message, write = (
                    f"`{name}` is not one of the {section}",
                    f"Move it below `{dimension.section}:`.",
                )
            else:
                known = (*subject.dimensions.in_section(section), *subject.dimensions.by_name)
                close = nearest(name, known)
                message = f"`{name}` is not a known dimension"
                write = (
                    f"Write `{close}:`."
                    if close
                    else (
                        "Remove it, or upgrade Handoff from its repository if Airflow has added this "
                        "dimension."
                    )
                )
            yield subject.finding("unknown-dimension", (section, name), message, write)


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

    Dimensions added after the first revision can be omitted, because the manifest may predate them.
    """
    for name in unmet_musts(subject):
        if name not in subject.unmet:
            section = subject.dimensions.by_name[name].section
            declared = subject.supported(name) is not None
            yield subject.finding(
                "must-not-met",
                (section, name),
                f"`{name}` is a MUST, but {'is not supported' if declared else 'is not declared'}",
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
    listed = subject.dimensions
    gate_open = subject.supported(listed.gate.name) is True
    return tuple(
        dimension.name
        for dimension in listed.dimensions
        if dimension.tier == "MUST"
        and (gate_open or not dimension.conditional)
        and not subject.supported(dimension.name)
        and (dimension.since == listed.revisions[0] or dimension.name in subject.section(dimension.section))
    )


TIER_RULES: tuple[Rule, ...] = (
    unknown_dimension,
    since_on_unsupported,
    gate_contradiction,
    must_not_met,
    stale_gap,
)
