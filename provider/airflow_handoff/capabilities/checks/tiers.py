"""Rules that compare claims with the list of dimensions."""

from __future__ import annotations

from collections.abc import Iterator

from airflow_handoff.capabilities.checks.finding import SECTIONS, ManifestContext, ManifestFinding, Rule
from airflow_handoff.capabilities.dimensions import load_known_dimensions


def find_unknown_dimensions(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report misspelled and misplaced dimensions, and warn about those that Airflow may have added."""
    for section in SECTIONS:
        for name in map(str, subject.get_section(section)):
            keys = (section, name)
            dimension = subject.dimensions.by_name.get(name)
            if dimension is not None:
                if dimension.section != section:
                    message = f"`{name}` is not one of the {section}"
                    fix = f"Move it below `{dimension.section}:`."
                    yield subject.build_finding("unknown-dimension", keys, message, fix)
            elif problem := subject.find_name_mistake(name):
                yield subject.build_finding("unknown-dimension", keys, *problem)
            else:
                message = f"`{name}` is not a known dimension, so its tier and evidence are not checked"
                fix = "If Airflow has added it, upgrade Handoff from its repository. Otherwise remove it."
                yield subject.build_finding("unknown-dimension", keys, message, fix, warning=True)


def find_outdated_names(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Warn about names from an earlier format than the rest of the manifest."""
    dimensions = load_known_dimensions().get_format(subject.dimensions.revision)
    for name, dimension in dimensions.by_any_name.items():
        current_keys = dimension.replaced_by or (dimension.key,)
        current_names = [dimensions.by_any_name[key].name for key in current_keys]
        is_in_use = name in subject.declared_names and name in subject.dimensions.by_name
        if is_in_use and current_names != [name]:
            examples = " and ".join(_format_entry_example(current_name) for current_name in current_names)
            yield subject.build_finding(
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


def find_since_on_unsupported(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report ``since`` on an unsupported dimension."""
    for section, name, fields in subject.iter_entries():
        if fields.get("supported") is False and fields.get("since") is not None:
            yield subject.build_finding(
                "since-on-unsupported",
                (section, name, "since"),
                f"`{name}` is not supported, but has `since: {fields['since']}`",
                f"Remove `since`, or write `supported: true` if {name} works.",
            )


def find_gate_contradictions(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report native Dag features that are claimed without support for native Dags."""
    gate = subject.dimensions.gate
    if subject.is_supported(gate.name):
        return
    for dimension in subject.dimensions.dimensions:
        if dimension.conditional and subject.is_supported(dimension.name):
            yield subject.build_finding(
                "gate-contradiction",
                (dimension.section, dimension.name),
                f"`{dimension.name}` requires `{gate.name}`, which is not supported",
                f"Write `supported: true` for {gate.name}, or `supported: false` here.",
            )


def find_unacknowledged_musts(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """
    Report MUST dimensions that are neither supported nor listed in ``unmet``.

    Dimensions that are newer than the manifest's format can be omitted.
    """
    for name in list_unmet_musts(subject):
        if name not in subject.unmet:
            section = subject.dimensions.by_name[name].section
            is_declared = subject.is_supported(name) is not None
            problem = "is not supported" if is_declared else "is not declared"
            yield subject.build_finding(
                "must-not-met",
                (section, name),
                f"`{name}` is a MUST, but {problem}",
                f"Implement it, or add '{name}' to `unmet` for this SDK in handoff.toml.",
            )


def find_stale_unmet_entries(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report entries in ``unmet`` that no longer apply."""
    for name in subject.unmet:
        if name not in list_unmet_musts(subject):
            yield subject.build_finding(
                "stale-gap",
                (),
                f"'{name}' is listed in `unmet`, but it is not an unmet MUST dimension",
                f"Remove '{name}' from `unmet` for this SDK in handoff.toml.",
            )


def list_unmet_musts(subject: ManifestContext) -> tuple[str, ...]:
    """Return the MUST dimensions that the manifest does not claim."""
    dimensions = subject.dimensions
    supports_native_dags = subject.is_supported(dimensions.gate.name) is True
    names = []
    for dimension in dimensions.dimensions:
        if dimension.tier != "MUST" or subject.is_supported(dimension.name):
            continue
        if dimension.conditional and not supports_native_dags:
            continue
        if dimensions.has_from_start(dimension) or dimension.name in subject.get_section(dimension.section):
            names.append(dimension.name)
    return tuple(names)


TIER_RULES: tuple[Rule, ...] = (
    find_unknown_dimensions,
    find_outdated_names,
    find_since_on_unsupported,
    find_gate_contradictions,
    find_unacknowledged_musts,
    find_stale_unmet_entries,
)
