"""Compare two versions of an SDK's capabilities for release notes."""

from __future__ import annotations

from dataclasses import dataclass

from airflow_handoff.capabilities.claims import Claim, Claims, Status, align_claims
from airflow_handoff.capabilities.dimensions import load_known_dimensions

_CLAIMED_STATUSES = (Status.PROVEN, Status.UNPROVEN, Status.FAILING)


@dataclass(frozen=True)
class CapabilityChange:
    """
    A change in capabilities.

    :param kind: ``gained``, ``lost``, ``declared``, ``changed`` or ``requires``.
    :param subject: The dimension or SDK requirement that changed.
    :param text: A description of the change.
    """

    kind: str
    subject: str
    text: str


def list_changes(old: Claims, new: Claims) -> tuple[CapabilityChange, ...]:
    """Return the changes from ``old`` to ``new``, with new capabilities first."""
    (old, new), _ = align_claims((old, new), load_known_dimensions())
    changes = []
    for old_claim, new_claim in zip(old.claims, new.claims, strict=True):
        changes += _compare_claims(old_claim, new_claim)
    requirements = (
        ("oldest Airflow", old.min_airflow_version, new.min_airflow_version),
        ("supervisor schema", old.supervisor_schema_version, new.supervisor_schema_version),
    )
    changes += [
        CapabilityChange("requires", label, f"{label}: {before} → {after}")
        for label, before, after in requirements
        if before != after
    ]
    order = ("gained", "lost", "requires", "changed", "declared")
    return tuple(sorted(changes, key=lambda change: order.index(change.kind)))


def render_release_notes(old: Claims, new: Claims) -> str:
    """Return the changes from ``old`` to ``new`` as Markdown."""
    changes = list_changes(old, new)
    if not changes:
        return f"No change in the capabilities of {new.sdk}.\n"
    titles = {
        "gained": "Now supported",
        "lost": "No longer supported",
        "requires": "Requirements",
        "changed": "Changed",
        "declared": "Newly declared",
    }
    lines: list[str] = []
    for kind, title in titles.items():
        section_changes = [change for change in changes if change.kind == kind]
        if section_changes:
            lines += [f"### {title}", "", *(f"- {change.text}" for change in section_changes), ""]
    return "\n".join(lines)


def _compare_claims(old: Claim, new: Claim) -> list[CapabilityChange]:
    name = new.dimension.name
    if new.dimension.replaced_by and not new.declared:
        return []
    was_claimed = old.status in _CLAIMED_STATUSES
    is_claimed = new.status in _CLAIMED_STATUSES
    if is_claimed and not was_claimed:
        text = f"`{name}`"
        if new.since:
            text += f" (since Airflow {new.since})"
        if new.status is not Status.PROVEN:
            text += f", {new.status.value}"
        return [CapabilityChange("gained", name, text)]
    if was_claimed and not is_claimed:
        return [CapabilityChange("lost", name, f"`{name}` is {new.status.value}")]
    if old.status is Status.UNDECLARED and new.status is not Status.UNDECLARED:
        return [CapabilityChange("declared", name, f"`{name}` is {new.status.value}")]
    if old.status is not new.status:
        return [CapabilityChange("changed", name, f"`{name}`: {old.status.value} → {new.status.value}")]
    if old.since != new.since:
        return [
            CapabilityChange(
                "changed", name, f"`{name}`: since Airflow {old.since or '?'} → {new.since or '?'}"
            )
        ]
    return []
