"""The list of dimensions, and the supervisor schemas that each Airflow release accepts."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any

from airflow_handoff._utils.textfile import load_yaml
from airflow_handoff.exceptions import CapabilitiesError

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


def build_placeholder_dimension(name: str, section: str) -> Dimension:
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
        return {
            name: dimension
            for dimension in self.dimensions
            for name in (*dimension.names, *dimension.replaces)
        }

    @property
    def gate(self) -> Dimension:
        """The one dimension on which the conditional ones depend."""
        return next(dimension for dimension in self.dimensions if dimension.gate)

    @property
    def newest(self) -> DimensionList:
        """The newest format, without the dimensions that it has replaced."""
        return (self, *self.later)[-1].drop_replaced()

    @property
    def released(self) -> DimensionList:
        """The newest format without later additions, which Airflow's released validator would refuse."""
        newest = self.newest
        return replace(newest, dimensions=tuple(filter(newest.has_from_start, newest.dimensions)))

    def get_format(self, revision: str) -> DimensionList:
        """Return the list of this or a later format."""
        return next(
            manifest_format for manifest_format in (self, *self.later) if manifest_format.revision == revision
        )

    def has_from_start(self, dimension: Dimension) -> bool:
        """Return whether a dimension already existed when this format was introduced."""
        earlier_revisions = self.revisions[: self.revisions.index(self.revision) + 1]
        return dimension.since in earlier_revisions and not dimension.replaced_by

    def adapt_to_manifest(self, declared_names: Collection[str]) -> DimensionList:
        """Return the list in a manifest's format, with the names that the manifest uses."""
        matching_format = previous_format = self
        for manifest_format in self.later:
            added_names = manifest_format.by_name.keys() - previous_format.by_name.keys()
            if any(name in declared_names for name in added_names):
                matching_format = manifest_format
            previous_format = manifest_format
        revisions = {
            dimension.since for dimension in matching_format.dimensions if dimension.name in declared_names
        }
        dimensions = []
        for dimension in matching_format.dimensions:
            spellings = (dimension.name, *dimension.names)
            name = next((name for name in spellings if name in declared_names), dimension.name)
            conditional = dimension.conditional and dimension.unconditional_since not in revisions
            dimensions.append(replace(dimension, name=name, conditional=conditional))
        return replace(matching_format, dimensions=tuple(dimensions)).drop_replaced(keep=declared_names)

    def drop_replaced(self, keep: Collection[str] = ()) -> DimensionList:
        """Return the list without the replaced dimensions, except for the names in ``keep``."""
        current_dimensions = []
        old_names_by_successor: dict[str, list[str]] = {}
        for dimension in self.dimensions:
            if dimension.replaced_by and dimension.name not in keep:
                old_names_by_successor.setdefault(dimension.replaced_by[0], []).extend(dimension.names)
            else:
                current_dimensions.append(dimension)
        dimensions = tuple(
            replace(dimension, replaces=tuple(old_names_by_successor.get(dimension.key, ())))
            for dimension in current_dimensions
        )
        return replace(self, dimensions=dimensions)

    def list_group_dimensions(self, group: str) -> tuple[Dimension, ...]:
        """Return the dimensions of one group."""
        return tuple(dimension for dimension in self.dimensions if dimension.group == group)

    def list_section_names(self, section: str) -> tuple[str, ...]:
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
    changes = [
        change for format_data in data["formats"].values() for change in format_data["changes"].items()
    ]
    dimensions = []
    for group in GROUPS:
        section = "states" if group == "states" else "capabilities"
        for name, fields in data[group].items():
            later_names = [change["name"] for key, change in changes if key == name and "name" in change]
            dimension = Dimension(
                name=name,
                names=(name, *later_names),
                section=section,
                group=group,
                tier=fields["tier"],
                since=fields.get("since", revisions[0]),
                description=fields.get("means") or fields.get("report", ""),
                conditional=fields.get("conditional", False),
                gate=fields.get("gate", False),
                unconditional_since=fields.get("unconditional_since", ""),
            )
            dimensions.append(dimension)
    formats = [
        DimensionList(revisions, revisions[0], tuple(dimensions), dict.fromkeys(GROUPS), data["implied_mode"])
    ]
    for key, _ in changes:
        if key not in formats[0].by_name:
            raise CapabilitiesError(
                path, f"a format changes {key}, which is not the first name of a dimension"
            )
    for revision, format_data in data["formats"].items():
        formats.append(_derive_next_format(formats[-1], revision, format_data))
    for manifest_format in formats:
        _validate_format(manifest_format, path)
    return replace(formats[0], later=tuple(formats[1:]))


def _derive_next_format(
    previous_format: DimensionList, revision: str, data: Mapping[str, Any]
) -> DimensionList:
    dimensions = []
    for dimension in previous_format.dimensions:
        fields = {"group": data.get("renamed_groups", {}).get(dimension.group, dimension.group)}
        fields |= data["changes"].get(dimension.key, {})
        fields["replaced_by"] = tuple(fields.get("replaced_by", dimension.replaced_by))
        dimensions.append(replace(dimension, **fields))
    groups = data.get("groups", previous_format.groups)
    return replace(previous_format, revision=revision, dimensions=tuple(dimensions), groups=groups)


def _validate_format(manifest_format: DimensionList, path: str) -> None:
    names = [name for dimension in manifest_format.dimensions for name in set(dimension.names)]
    for dimension in manifest_format.dimensions:
        for field, value, allowed_values in (
            ("the tier", dimension.tier, TIERS),
            ("the group", dimension.group, tuple(manifest_format.groups)),
            ("since", dimension.since, manifest_format.revisions),
            ("the format", manifest_format.revision, manifest_format.revisions),
        ):
            if value not in allowed_values:
                raise CapabilitiesError(
                    path, f"{dimension.name}: {field} must be one of {', '.join(allowed_values)}, got {value}"
                )
        if names.count(dimension.name) > 1:
            raise CapabilitiesError(path, f"{dimension.name} is listed twice")
    if sum(dimension.gate for dimension in manifest_format.dimensions) != 1:
        raise CapabilitiesError(path, "exactly one dimension must have `gate: true`")


@lru_cache(maxsize=1)
def load_known_dimensions() -> DimensionList:
    """Return the list that ships with this package, in the first format."""
    path = Path(__file__).with_name("dimensions.yaml")
    return parse_dimensions(load_yaml(path.read_text(encoding="utf-8")), path.name)


@lru_cache(maxsize=1)
def load_known_schemas() -> dict[tuple[int, ...], tuple[str, ...]]:
    """Return the supervisor schema versions that each Airflow release accepts, such as (3, 4, 1)."""
    path = Path(__file__).with_name("schemas.yaml")
    data = load_yaml(path.read_text(encoding="utf-8"))
    return {tuple(map(int, release.split("."))): tuple(versions) for release, versions in data.items()}
