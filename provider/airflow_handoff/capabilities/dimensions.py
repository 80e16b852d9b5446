"""The list of dimensions, and the supervisor schemas that each Airflow release accepts."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any

from airflow_handoff.exceptions import CapabilitiesError
from airflow_handoff.textfile import load_yaml

TIERS = ("MUST", "SHOULD", "MAY")
#: The groups of the first format.
GROUPS = ("states", "runtime", "native")
#: The group and the tier of a dimension that a manifest declares and the list does not contain.
UNKNOWN = "unknown"


@dataclass(frozen=True)
class Dimension:
    """
    A capability that a language SDK can claim.

    :param name: The name used in manifests, unique across groups.
    :param names: Its names in all formats, oldest first.
    :param section: The manifest section that contains it: ``states`` or ``capabilities``.
    :param group: The part of a table that shows it.
    :param tier: ``MUST``, ``SHOULD`` or ``MAY``.
    :param since: The revision of Airflow's specification that added it.
    :param description: A one-line description.
    :param conditional: Whether the tier applies only if the gate dimension is supported.
    :param gate: Whether this dimension is the prerequisite for all conditional ones.
    :param unconditional_since: The revision whose dimensions show that a manifest has no such condition.
    :param replaced_by: The first names of the dimensions that replace it in this format.
    :param replaces: The names of the omitted dimensions whose cases count for this one.
    """

    name: str
    names: tuple[str, ...]
    section: str
    group: str
    tier: str
    since: str
    description: str
    conditional: bool = False
    gate: bool = False
    unconditional_since: str = ""
    replaced_by: tuple[str, ...] = ()
    replaces: tuple[str, ...] = ()

    @property
    def key(self) -> str:
        """The first name, which identifies the dimension across formats."""
        return self.names[0]

    @property
    def opt_in(self) -> bool:
        """Whether it is ignored unless a manifest declares it, so that upgrades change no existing table."""
        return self.since not in ("3.3", "main") or bool(self.replaced_by)


def placeholder(name: str, section: str) -> Dimension:
    """Return a placeholder for a dimension that only a manifest contains."""
    return Dimension(name, (name,), section, UNKNOWN, UNKNOWN, UNKNOWN, "Unknown to this version of Handoff")


@dataclass(frozen=True)
class DimensionList:
    """Every dimension of one manifest format, in display order.

    :param revisions: the revisions of the specification, oldest first.
    :param revision: the revision that introduced this format.
    :param groups: the groups in display order, with their titles unless the table style provides them.
    :param implied_mode: the authoring mode that is not part of a dimension's name.
    :param later: the formats after this one, oldest first.
    """

    revisions: tuple[str, ...]
    revision: str
    dimensions: tuple[Dimension, ...]
    groups: Mapping[str, str | None]
    implied_mode: str
    later: tuple[DimensionList, ...] = ()

    @cached_property
    def by_name(self) -> dict[str, Dimension]:
        """The dimensions by their names."""
        return {dimension.name: dimension for dimension in self.dimensions}

    @cached_property
    def by_any_name(self) -> dict[str, Dimension]:
        """The dimensions by their names in every format, and by those of the dimensions that they replace."""
        return {name: one for one in self.dimensions for name in (*one.names, *one.replaces)}

    @property
    def gate(self) -> Dimension:
        """The one dimension on which the conditional ones depend."""
        return next(dimension for dimension in self.dimensions if dimension.gate)

    @property
    def newest(self) -> DimensionList:
        """The newest format, without the dimensions that it has replaced."""
        return (self, *self.later)[-1].without_replaced()

    def in_format(self, revision: str) -> DimensionList:
        """Return the list of this or a later format."""
        return next(listed for listed in (self, *self.later) if listed.revision == revision)

    def includes(self, dimension: Dimension) -> bool:
        """Return whether a dimension already existed when this format was introduced."""
        known = self.revisions[: self.revisions.index(self.revision) + 1]
        return dimension.since in known and not dimension.replaced_by

    def for_manifest(self, declared: Collection[str]) -> DimensionList:
        """Return the list in a manifest's format, with the names that the manifest uses."""
        chosen = before = self
        for listed in self.later:
            if any(name in declared for name in listed.by_name.keys() - before.by_name.keys()):
                chosen = listed
            before = listed
        revisions = {one.since for one in chosen.dimensions if one.name in declared}
        adapted = (
            replace(
                one,
                name=next((name for name in (one.name, *one.names) if name in declared), one.name),
                conditional=one.conditional and one.unconditional_since not in revisions,
            )
            for one in chosen.dimensions
        )
        return replace(chosen, dimensions=tuple(adapted)).without_replaced(keep=declared)

    def without_replaced(self, keep: Collection[str] = ()) -> DimensionList:
        """Return the list without the replaced dimensions, except for the names in ``keep``."""
        gone = [one for one in self.dimensions if one.replaced_by and one.name not in keep]
        left = (
            replace(
                one, replaces=tuple(n for old in gone if old.replaced_by[0] == one.key for n in old.names)
            )
            for one in self.dimensions
            if one not in gone
        )
        return replace(self, dimensions=tuple(left))

    def in_group(self, group: str) -> tuple[Dimension, ...]:
        """Return the dimensions of one group."""
        return tuple(dimension for dimension in self.dimensions if dimension.group == group)

    def in_section(self, section: str) -> tuple[str, ...]:
        """Return the names that a manifest may use in one of its two mappings.

        :param section: ``states`` or ``capabilities``.
        """
        return tuple(dimension.name for dimension in self.dimensions if dimension.section == section)


def parse_dimensions(data: Mapping[str, Any], path: str) -> DimensionList:
    """
    Build the list of the first format, which leads to the later ones, from a parsed dimensions file.

    :param path: The file name to use in errors.
    :raises CapabilitiesError: For an unknown value, a duplicate name, or not exactly one gate.
    """
    revisions = tuple(data["revisions"])
    changes = [change for later in data["formats"].values() for change in later["changes"].items()]
    dimensions = tuple(
        Dimension(
            name=name,
            names=(name, *(new["name"] for key, new in changes if key == name and "name" in new)),
            section="states" if group == "states" else "capabilities",
            group=group,
            tier=fields["tier"],
            since=fields.get("since", revisions[0]),
            description=fields.get("means") or fields.get("report", ""),
            conditional=fields.get("conditional", False),
            gate=fields.get("gate", False),
            unconditional_since=fields.get("unconditional_since", ""),
        )
        for group in GROUPS
        for name, fields in data[group].items()
    )
    formats = [
        DimensionList(revisions, revisions[0], dimensions, dict.fromkeys(GROUPS), data["implied_mode"])
    ]
    for key, _ in changes:
        if key not in formats[0].by_name:
            raise CapabilitiesError(
                path, f"a format changes {key}, which is not the first name of a dimension"
            )
    for revision, later in data["formats"].items():
        formats.append(_next_format(formats[-1], revision, later))
    for listed in formats:
        _require_sound(listed, path)
    return replace(formats[0], later=tuple(formats[1:]))


def _next_format(before: DimensionList, revision: str, data: Mapping[str, Any]) -> DimensionList:
    dimensions = []
    for one in before.dimensions:
        fields = {"group": data.get("renamed_groups", {}).get(one.group, one.group)}
        fields |= data["changes"].get(one.key, {})
        fields["replaced_by"] = tuple(fields.get("replaced_by", one.replaced_by))
        dimensions.append(replace(one, **fields))
    groups = data.get("groups", before.groups)
    return replace(before, revision=revision, dimensions=tuple(dimensions), groups=groups)


def _require_sound(listed: DimensionList, path: str) -> None:
    names = [name for dimension in listed.dimensions for name in set(dimension.names)]
    for dimension in listed.dimensions:
        for field, value, allowed in (
            ("the tier", dimension.tier, TIERS),
            ("the group", dimension.group, tuple(listed.groups)),
            ("since", dimension.since, listed.revisions),
            ("the format", listed.revision, listed.revisions),
        ):
            if value not in allowed:
                raise CapabilitiesError(
                    path, f"{dimension.name}: {field} must be one of {', '.join(allowed)}, got {value}"
                )
        if names.count(dimension.name) > 1:
            raise CapabilitiesError(path, f"{dimension.name} is listed twice")
    if sum(dimension.gate for dimension in listed.dimensions) != 1:
        raise CapabilitiesError(path, "exactly one dimension must have `gate: true`")


@lru_cache(maxsize=1)
def known_dimensions() -> DimensionList:
    """Return the list that ships with this package, in the first format."""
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
