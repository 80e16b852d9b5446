"""Compare two versions of an SDK's capabilities for release notes."""

from __future__ import annotations

from dataclasses import dataclass

from airflow_handoff.capabilities.claims import Claim, Claims, Status, align
from airflow_handoff.capabilities.dimensions import known_dimensions

_CLAIMED = (Status.PROVEN, Status.UNPROVEN, Status.FAILING)


@dataclass(frozen=True)
class Change:
    """
    A change in capabilities.

    :param kind: ``gained``, ``lost``, ``declared``, ``changed`` or ``requires``.
    :param subject: The dimension or SDK requirement that changed.
    :param text: A description of the change.
    """

    kind: str
    subject: str
    text: str


def difference(old: Claims, new: Claims) -> tuple[Change, ...]:
    """Return the changes from ``old`` to ``new``, with new capabilities first."""
    (old, new), _ = align((old, new), known_dimensions())
    changes = [change for pair in zip(old.claims, new.claims, strict=True) for change in _claim(*pair)]
    facts = (
        ("oldest Airflow", old.min_airflow_version, new.min_airflow_version),
        ("supervisor schema", old.supervisor_schema_version, new.supervisor_schema_version),
    )
    changes += [
        Change("requires", fact, f"{fact}: {before} → {after}")
        for fact, before, after in facts
        if before != after
    ]
    order = ("gained", "lost", "requires", "changed", "declared")
    return tuple(sorted(changes, key=lambda change: order.index(change.kind)))


def release_notes(old: Claims, new: Claims) -> str:
    """Return the changes from ``old`` to ``new`` as Markdown."""
    changes = difference(old, new)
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
        found = [change for change in changes if change.kind == kind]
        if found:
            lines += [f"### {title}", "", *(f"- {change.text}" for change in found), ""]
    return "\n".join(lines)


def _claim(old: Claim, new: Claim) -> list[Change]:
    name = new.dimension.name
    if new.dimension.replaced_by and not new.declared:
        return []
    was = old.status in _CLAIMED
    is_now = new.status in _CLAIMED
    if is_now and not was:
        since = f" (since Airflow {new.since})" if new.since else ""
        unproven = "" if new.status is Status.PROVEN else f", {new.status.value}"
        return [Change("gained", name, f"`{name}`{since}{unproven}")]
    if was and not is_now:
        return [Change("lost", name, f"`{name}` is {new.status.value}")]
    if old.status is Status.UNDECLARED and new.status is not Status.UNDECLARED:
        return [Change("declared", name, f"`{name}` is {new.status.value}")]
    if old.status is not new.status:
        return [Change("changed", name, f"`{name}`: {old.status.value} → {new.status.value}")]
    if old.since != new.since:
        return [Change("changed", name, f"`{name}`: since Airflow {old.since or '?'} → {new.since or '?'}")]
    return []
