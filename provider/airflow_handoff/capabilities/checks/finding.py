"""The input and output types of validation rules."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from airflow_handoff._utils.suggestions import find_closest_match
from airflow_handoff.capabilities.dimensions import DimensionList
from airflow_handoff.capabilities.document import Document
from airflow_handoff.capabilities.evidence import Evidence
from airflow_handoff.capabilities.locate import BuildFile
from airflow_handoff.capabilities.modes import group_by_entry_and_mode
from airflow_handoff.capabilities.names import find_name_mistake

SECTIONS = ("states", "capabilities")


@dataclass(frozen=True, order=True)
class ManifestFinding:
    """
    An error or a warning in a capability manifest.

    :param path: The file.
    :param line: The line number, starting at 1.
    :param rule: The name of the rule.
    :param message: A description of the problem.
    :param fix: The suggested fix.
    :param warning: Whether the manifest is valid nevertheless.
    """

    path: str
    line: int
    rule: str
    message: str
    fix: str
    warning: bool = False

    def __str__(self) -> str:
        severity = "warning: " if self.warning else ""
        return f"{self.path}:{self.line}: {severity}[{self.rule}] {self.message}\n    {self.fix}"


@dataclass(frozen=True)
class ManifestContext:
    """
    A capability manifest and the context needed to validate it.

    :param document: The parsed manifest.
    :param dimensions: The known dimensions.
    :param schemas: The supervisor schema versions that each Airflow release accepts.
    :param evidence: The recorded conformance results, if any.
    :param build_file: The SDK's build file, if configured.
    :param unmet: The MUST dimensions that are acknowledged as unsupported.
    :param new_dimensions: The unknown names that are acknowledged as not being misspellings.
    """

    document: Document
    dimensions: DimensionList
    schemas: Mapping[tuple[int, ...], tuple[str, ...]]
    evidence: Evidence | None = None
    build_file: BuildFile | None = None
    unmet: tuple[str, ...] = ()
    new_dimensions: tuple[str, ...] = ()

    @property
    def root_mapping(self) -> Mapping[Any, Any]:
        """The top-level mapping, which is empty if the document is not a mapping."""
        data = self.document.data
        return data if isinstance(data, dict) else {}

    def get_section(self, name: str) -> Mapping[Any, Any]:
        """Return the ``states`` or ``capabilities`` section, or an empty mapping if it is invalid."""
        value = self.root_mapping.get(name)
        return value if isinstance(value, dict) else {}

    @cached_property
    def declared_names(self) -> frozenset[str]:
        """The names in both sections."""
        return frozenset(str(name) for section in SECTIONS for name in self.get_section(section))

    @cached_property
    def _names_and_entries(self) -> frozenset[str]:
        return self.declared_names.union(group_by_entry_and_mode(self.declared_names))

    def find_name_mistake(self, name: str) -> tuple[str, str] | None:
        """Return the problem and the fix for an unlisted name, or ``None`` if it can be a new dimension."""
        return find_name_mistake(name, self._names_and_entries, self.dimensions, self.new_dimensions)

    def iter_entries(self) -> Iterator[tuple[str, str, Mapping[Any, Any]]]:
        """Yield section, name and fields of each entry that is a mapping."""
        for section in SECTIONS:
            for name, fields in self.get_section(section).items():
                if isinstance(fields, dict):
                    yield section, str(name), fields

    def is_supported(self, name: str) -> bool | None:
        """Return whether a known dimension is declared as supported, or ``None`` if it is undeclared."""
        fields = self.get_section(self.dimensions.by_name[name].section).get(name)
        if not isinstance(fields, dict):
            return None
        value = fields.get("supported")
        return value if isinstance(value, bool) else None

    def get_string(self, key: str) -> str | None:
        """Return a top-level value, or ``None`` if it is missing or not a string."""
        value = self.root_mapping.get(key)
        return value if isinstance(value, str) else None

    def build_finding(
        self, rule: str, keys: tuple[str, ...], message: str, fix: str, *, warning: bool = False
    ) -> ManifestFinding:
        """Create a finding on the line of the key with the path ``keys``."""
        return ManifestFinding(
            self.document.path, self.document.find_line(*keys), rule, message, fix, warning
        )


Rule = Callable[[ManifestContext], Iterator[ManifestFinding]]


def find_nearest_name(name: str, known_names: tuple[str, ...]) -> str | None:
    """Return the most similar known name, ignoring case and treating ``_`` as ``-``."""
    names_by_normal_form = {known_name.replace("_", "-").lower(): known_name for known_name in known_names}
    match = find_closest_match(name.replace("_", "-").lower(), names_by_normal_form)
    return names_by_normal_form[match] if match else None
