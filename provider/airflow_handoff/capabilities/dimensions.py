"""The list of dimensions, and the supervisor schemas that each Airflow release accepts."""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from pathlib import Path
from typing import Any

from airflow_handoff.exceptions import CapabilitiesError
from airflow_handoff.textfile import load_yaml

TIERS = ("MUST", "SHOULD", "MAY")
GROUPS = ("states", "runtime", "native")


@dataclass(frozen=True)
class Dimension:
    """
    A capability that a language SDK can claim.

    :param name: The name used in manifests, unique across groups.
    :param group: ``states``, ``runtime`` or ``native``.
    :param tier: ``MUST``, ``SHOULD`` or ``MAY``.
    :param since: The revision of Airflow's specification that added it.
    :param conditional: Whether the tier applies only if the gate dimension is supported.
    :param gate: Whether this dimension is the prerequisite for all conditional ones.
    :param description: A one-line description.
    """

    name: str
    group: str
    tier: str
    since: str
    conditional: bool
    gate: bool
    description: str

    @property
    def opt_in(self) -> bool:
        """Whether it is ignored unless a manifest declares it, so that upgrades change no existing table."""
        return self.since not in ("3.3", "main")

    @property
    def section(self) -> str:
        """The manifest section that contains this dimension: ``states`` or ``capabilities``."""
        return "states" if self.group == "states" else "capabilities"


@dataclass(frozen=True)
class DimensionList:
    """Every dimension, in display order.

    :param revisions: the revisions of the specification, oldest first.
    :param dimensions: in display order.
    """

    revisions: tuple[str, ...]
    dimensions: tuple[Dimension, ...]

    @property
    def by_name(self) -> dict[str, Dimension]:
        """The dimensions by their names."""
        return {dimension.name: dimension for dimension in self.dimensions}

    @property
    def gate(self) -> Dimension:
        """The one dimension on which the conditional ones depend."""
        return next(dimension for dimension in self.dimensions if dimension.gate)

    def for_manifest(self, declared: Container[str]) -> DimensionList:
        """Adapt the list to a manifest's revision: since 3.4, ``object-store`` needs no native Dags."""
        if not any(dimension.opt_in and dimension.name in declared for dimension in self.dimensions):
            return self
        adapted = (replace(d, conditional=False) if d.name == "object-store" else d for d in self.dimensions)
        return replace(self, dimensions=tuple(adapted))

    def in_group(self, group: str) -> tuple[Dimension, ...]:
        """Return the dimensions of one group.

        :param group: ``states``, ``runtime`` or ``native``.
        """
        return tuple(dimension for dimension in self.dimensions if dimension.group == group)

    def in_section(self, section: str) -> tuple[str, ...]:
        """Return the names that a manifest may use in one of its two mappings.

        :param section: ``states`` or ``capabilities``.
        """
        return tuple(dimension.name for dimension in self.dimensions if dimension.section == section)


def parse_dimensions(data: Mapping[str, Any], path: str) -> DimensionList:
    """
    Build the list from the parsed content of a dimensions file.

    :param path: The file name to use in errors.
    :raises CapabilitiesError: For an unknown tier or revision, a duplicate name, or not exactly one gate.
    """
    revisions = tuple(data["revisions"])
    dimensions: list[Dimension] = []
    for group in GROUPS:
        for name, fields in data[group].items():
            dimensions.append(
                Dimension(
                    name=name,
                    group=group,
                    tier=fields["tier"],
                    since=fields.get("since", revisions[0]),
                    conditional=fields.get("conditional", False),
                    gate=fields.get("gate", False),
                    description=fields.get("means") or fields.get("report", ""),
                )
            )
    _require_sound(dimensions, revisions, path)
    return DimensionList(revisions, tuple(dimensions))


def _require_sound(dimensions: list[Dimension], revisions: tuple[str, ...], path: str) -> None:
    names = [dimension.name for dimension in dimensions]
    for dimension in dimensions:
        if dimension.tier not in TIERS:
            raise CapabilitiesError(
                path, f"{dimension.name}: the tier must be one of {', '.join(TIERS)}, got {dimension.tier}"
            )
        if dimension.since not in revisions:
            raise CapabilitiesError(
                path, f"{dimension.name}: since must be one of {', '.join(revisions)}, got {dimension.since}"
            )
        if names.count(dimension.name) > 1:
            raise CapabilitiesError(path, f"{dimension.name} is listed twice")
    if sum(dimension.gate for dimension in dimensions) != 1:
        raise CapabilitiesError(path, "exactly one dimension must have `gate: true`")


@lru_cache(maxsize=1)
def known_dimensions() -> DimensionList:
    """Return the list that ships with this package."""
    path = Path(__file__).with_name("dimensions.yaml")
    return parse_dimensions(load_yaml(path.read_text(encoding="utf-8")), path.name)


@lru_cache(maxsize=1)
def known_schemas() -> dict[tuple[int, int], tuple[str, ...]]:
    """Return the supervisor schema versions that each Airflow release accepts, keyed by (major, minor)."""
    path = Path(__file__).with_name("schemas.yaml")
    data = load_yaml(path.read_text(encoding="utf-8"))
    found: dict[tuple[int, int], tuple[str, ...]] = {}
    for release, versions in data.items():
        major, minor = release.split(".")
        found[int(major), int(minor)] = tuple(versions)
    return found
