"""Pydantic models and the JSON Schema for capability manifests."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from airflow_handoff.capabilities.dimensions import Dimension, DimensionList, load_known_dimensions
from airflow_handoff.capabilities.modes import collect_modes_by_entry
from airflow_handoff.capabilities.patterns import (
    AIRFLOW_VERSION_PATTERN,
    SCHEMA_VERSION_PATTERN,
    VISIBLE_TEXT_PATTERN,
)

SCHEMA_FILE = Path(__file__).with_name("capabilities.schema.json")


class Entry(BaseModel):
    """An SDK's support for one dimension."""

    model_config = ConfigDict(frozen=True, extra="forbid", strict=True)

    supported: bool = Field(description="Whether the SDK supports this dimension.")
    since: str | None = Field(
        default=None,
        pattern=AIRFLOW_VERSION_PATTERN,
        description="The first Airflow version on which it works, such as '3.3'. Omit if unsupported.",
    )
    sdk_version: str | None = Field(default=None, description="The SDK version that added support.")
    note: str | None = Field(default=None, description="A note in plain text.")


def is_valid_entry(data: object) -> bool:
    """Return whether the data is a valid entry."""
    try:
        Entry.model_validate(data)
    except ValidationError:
        return False
    return True


class Manifest(BaseModel):
    """The capabilities of a language SDK."""

    model_config = ConfigDict(frozen=True, extra="forbid", strict=True)

    json_schema: str | None = Field(
        default=None, alias="$schema", description="The schema location for editors."
    )
    sdk: str = Field(pattern=VISIBLE_TEXT_PATTERN, description="The SDK's short name, such as 'rust'.")
    min_airflow_version: str = Field(
        pattern=AIRFLOW_VERSION_PATTERN, description="The oldest supported Airflow version, such as '3.3'."
    )
    supervisor_schema_version: str = Field(
        pattern=SCHEMA_VERSION_PATTERN, description="The supported supervisor schema, such as '2026-06-16'."
    )
    oldest_schema_version: str | None = Field(
        default=None,
        pattern=SCHEMA_VERSION_PATTERN,
        description="The oldest supported schema, if there are several. Used with the oldest Airflow.",
    )
    states: dict[str, Entry] = Field(description="The states that a task can report.")
    capabilities: dict[str, Entry] = Field(description="The runtime and native Dag features.")


def build_json_schema() -> dict[str, Any]:
    """Return the JSON Schema for manifests, which is published as ``capabilities.schema.json``."""
    first_format = load_known_dimensions()
    newest_format = first_format.get_format(first_format.newest.revision)
    schema = Manifest.model_json_schema(by_alias=True)
    schema["$schema"] = "https://json-schema.org/draft/2020-12/schema"
    schema["title"] = "Capability manifest of an Airflow language SDK"
    for model in (schema, *schema["$defs"].values()):
        model["description"] = model.get("description", "").split("\n")[0]
        for field in model["properties"].values():
            field.pop("title", None)
    for section in ("states", "capabilities"):
        section_schema = schema["properties"][section]
        section_schema["additionalProperties"] = False
        section_schema["properties"] = {
            name: {"$ref": "#/$defs/Entry", "description": _describe_dimension(dimension, newest_format)}
            for name, dimension in newest_format.by_any_name.items()
            if dimension.section == section
        }
    entries = schema["properties"]["capabilities"]["properties"]
    for name, modes in collect_modes_by_entry(first_format).items():
        properties = {mode: entries[dimension_name] for mode, dimension_name in modes.items()}
        modes_schema = {
            "type": "object",
            "properties": properties,
            "additionalProperties": False,
            "minProperties": 1,
        }
        description = next(iter(properties.values()))["description"]
        alternatives = [modes_schema]
        if name in entries:
            alternatives.append(entries[name])
        entries[name] = {"anyOf": alternatives, "description": description}
    return schema


def _describe_dimension(dimension: Dimension, dimensions: DimensionList) -> str:
    tier = dimension.tier
    if dimension.conditional:
        tier += f" if {dimensions.gate.name} is supported"
    return f"{tier}: {dimension.description}"
