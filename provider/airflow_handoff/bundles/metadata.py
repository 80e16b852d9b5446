"""The metadata model shared by all kinds of bundles."""

from __future__ import annotations

import datetime
import json
import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml
from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    ValidationError,
    ValidationInfo,
    field_validator,
    model_validator,
)

from airflow_handoff._utils.textfile import LimitExceeded, load_json, load_yaml
from airflow_handoff.bundles import NATIVE_DAG_SCHEMA
from airflow_handoff.exceptions import BundleError

#: The manifest format version to write. Any manifest with the same major version can be read.
METADATA_VERSION = "1.0"
#: The maximum manifest size in bytes, enough for about 30,000 tasks.
MAX_MANIFEST = 1024 * 1024

_Dumper: Any = getattr(yaml, "CSafeDumper", yaml.SafeDumper)


class InvalidBundle(ValueError):
    """
    Raised when a file is marked as a bundle but does not follow the format.

    Readers that take a path convert it to a :class:`~airflow_handoff.exceptions.BundleError`.

    :param rule: The name of the failed check, as shown by ``handoff bundle verify``.
    """

    def __init__(self, reason: str, rule: str = "manifest-valid") -> None:
        super().__init__(reason)
        self.rule = rule


class _Model(BaseModel):
    model_config = ConfigDict(frozen=True, extra="ignore")


class Sdk(_Model):
    """
    The SDK that built a bundle.

    :param supervisor_schema_version: The wire protocol schema. It must be quoted, or YAML parses it as a
        date.
    :param newest_schema_version: A later schema that is also supported. Airflow's coordinators ignore it.
    """

    language: str = ""
    version: str | None = None
    supervisor_schema_version: str | None = None
    newest_schema_version: str | None = None

    @field_validator("*", mode="before")
    @classmethod
    def _require_string(cls, value: object, info: ValidationInfo) -> object:
        # The version is only displayed, and Airflow accepts any type.
        if info.field_name == "version" and value is not None:
            return str(value)
        if isinstance(value, (datetime.date, int, float)) and not isinstance(value, bool):
            raise ValueError(f"expected a string in quotes, got {value}")
        return value


class TaskOptions(_Model):
    """
    The options that a bundle sets for a task.

    :param execution_timeout: A positive number of seconds.
    """

    execution_timeout: float | None = Field(default=None, gt=0, allow_inf_nan=False)


class DagEntry(_Model):
    """The tasks of one Dag that the artifact can run."""

    tasks: tuple[str, ...] = ()
    task_options: dict[str, TaskOptions] = {}

    @model_validator(mode="before")
    @classmethod
    def _normalize_shape(cls, value: object) -> object:
        # Later manifests list handlers by task id, or only their names.
        if isinstance(value, list):
            return {"tasks": value}
        if isinstance(value, Mapping) and "tasks" not in value and "task_options" not in value:
            return {"tasks": list(value)}
        return value if value is not None else {}


class BundleMetadata(_Model):
    """
    The manifest of a bundle.

    :param source: The display name of the embedded source.
    :param dags: The Dags, by Dag ID.
    :param source_sha256: The lowercase hex digest of the embedded source, if recorded.
    :param entrypoint_path: The file in ``sources`` to show for a Dag. SDKs set it for native Dags.
    :param sources: The location of each embedded file, for the code view in Airflow 3.4.
    :param main_class: The main class of a JAR.
    :param approvals: Whether a native Dag has approvals for Handoff's Python operator to run.
    """

    airflow_bundle_metadata_version: str = METADATA_VERSION
    sdk: Sdk = Sdk()
    source: str | None = None
    dags: dict[str, DagEntry] = {}
    source_sha256: str | None = Field(default=None, pattern="^[0-9a-f]{64}$")
    main_class: str | None = None
    entrypoint_path: str | None = None
    sources: tuple[dict[str, Any], ...] = ()
    approvals: bool = False

    @field_validator("airflow_bundle_metadata_version", mode="before")
    @classmethod
    def _require_supported_version(cls, value: object) -> str:
        text = str(value)
        if text.partition(".")[0] != METADATA_VERSION.partition(".")[0]:
            raise ValueError(f"expected metadata version {METADATA_VERSION}, got {text}")
        return text

    @model_validator(mode="before")
    @classmethod
    def _accept_task_handlers(cls, value: object) -> object:
        if isinstance(value, Mapping) and "dags" not in value and "task_handlers" in value:
            return {**value, "dags": value["task_handlers"]}
        return value

    @property
    def defines_dags(self) -> bool:
        """Whether the program can report native Dags."""
        return self.entrypoint_path is not None

    @property
    def may_define_dags(self) -> bool:
        """Whether it could report any when it runs. Only Handoff's SDKs always say so in the manifest."""
        is_own_sdk = self.sdk.newest_schema_version is not None and self.sdk.language in (
            "go",
            "python",
            "rust",
        )
        return self.defines_dags or (not is_own_sdk and (self.schema_version or "") >= NATIVE_DAG_SCHEMA)

    @property
    def schema_version(self) -> str | None:
        """The supervisor schema that the bundle supports, if declared."""
        return self.sdk.supervisor_schema_version

    def execution_timeout(self, dag_id: str, task_id: str) -> float | None:
        """Return the execution timeout of a task in seconds, if declared."""
        entry = self.dags.get(dag_id)
        if entry is None or task_id not in entry.task_options:
            return None
        return entry.task_options[task_id].execution_timeout

    def to_manifest(self) -> dict[str, Any]:
        """Return the fields that are set, in manifest order."""
        version = {"airflow_bundle_metadata_version": self.airflow_bundle_metadata_version}
        manifest: dict[str, Any] = version | self.model_dump(exclude_defaults=True)
        # Airflow's schema requires the task list even if it is empty.
        dags = {name: {"tasks": [], **entry} for name, entry in manifest.get("dags", {}).items()}
        if dags:
            manifest["dags"] = dags
        return manifest


def parse_metadata(data: Any, *, needs_dags: bool = True) -> BundleMetadata:
    """
    Validate a decoded manifest.

    :param needs_dags: Whether to require at least one Dag and a schema version.
    :raises InvalidBundle: With the locations and reasons of the first errors.
    """
    if not isinstance(data, Mapping):
        raise InvalidBundle(f"the manifest must be a mapping, got {_describe_type(data)}")
    try:
        metadata = BundleMetadata.model_validate(data)
    except ValidationError as error:
        problems = []
        for detail in error.errors()[:3]:
            location = ".".join(map(str, detail["loc"]))
            problems.append(f"{location}: {detail['msg']}")
        raise InvalidBundle(f"the manifest is not valid: {'; '.join(problems)}") from error
    if needs_dags and not metadata.dags and not metadata.may_define_dags:
        raise InvalidBundle("the manifest declares no Dags")
    if needs_dags and not metadata.schema_version:
        raise InvalidBundle("the manifest has no sdk.supervisor_schema_version")
    return metadata


def decoded(text: str | bytes, loader: Any = None) -> Any:
    """
    Decode JSON or YAML. JSON is tried first because YAML parsers do not accept surrogate pairs.

    :param loader: A safe loader class for YAML. Defaults to PyYAML's.
    :raises Exception: If the text is neither.
    """
    if len(text) > MAX_MANIFEST:
        raise LimitExceeded(f"the manifest must be at most {MAX_MANIFEST} bytes")
    try:
        data = load_json(text)
        json.dumps(data, ensure_ascii=False).encode()  # Raises for an unpaired surrogate.
        return data
    except ValueError:
        return load_yaml(text, loader)


def parse_manifest(content: bytes, *, needs_dags: bool = True) -> BundleMetadata:
    """
    Parse a YAML or JSON manifest.

    :raises InvalidBundle: If the content is not UTF-8, not YAML, or not a valid manifest.
    """
    if len(content) > MAX_MANIFEST:
        raise InvalidBundle(f"the manifest must be at most {MAX_MANIFEST} bytes, got {len(content)}")
    try:
        data = decoded(content.decode())
    except UnicodeDecodeError as error:
        raise InvalidBundle(f"the manifest is not UTF-8: {error}") from error
    except Exception as error:  # Explicit tags can make the loader raise arbitrary exceptions.
        raise InvalidBundle(f"the manifest is not YAML: {' '.join(str(error).split())[:300]}") from error
    return parse_metadata(data, needs_dags=needs_dags)


def write_manifest(metadata: BundleMetadata) -> bytes:
    """Serialize a manifest as YAML, quoting ambiguous strings."""
    text: str = yaml.dump(
        _to_yaml_value(metadata.to_manifest()), Dumper=_Dumper, sort_keys=False, allow_unicode=True
    )
    return text.encode()


def _to_yaml_value(value: object) -> object:
    if isinstance(value, Mapping):
        return {key: _to_yaml_value(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_to_yaml_value(item) for item in value]
    if isinstance(value, float) and math.isfinite(value) and value == int(value):
        return int(value)
    return value


def _describe_type(value: object) -> str:
    names = {list: "a list", str: "a string", type(None): "nothing"}
    return names.get(type(value), type(value).__name__)


@dataclass(frozen=True)
class Bundle:
    """
    A runnable bundle without digests.

    :param path: The bundle file.
    :param kind: ``executable``, ``node``, ``python``, ``jar`` or a custom kind.
    """

    path: Path
    kind: str
    metadata: BundleMetadata


@dataclass(frozen=True)
class VerifiedBundle(Bundle):
    """
    A bundle whose digests have all been verified.

    :param digests: The SHA-256 hex digests, by region.
    """

    digests: Mapping[str, str] = field(default_factory=dict)


def rejected(path: Path | str, reason: object) -> BundleError:
    """Create the error for a file that cannot be used."""
    if isinstance(reason, OSError) and reason.strerror:
        reason = reason.strerror
    return BundleError(str(path), str(reason))
