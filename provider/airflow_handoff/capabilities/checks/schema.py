"""Rules that compare the schema version with the minimum Airflow version and the SDK's build file."""

from __future__ import annotations

import re
from collections.abc import Iterator

from airflow_handoff.capabilities.checks.finding import ManifestContext, ManifestFinding, Rule
from airflow_handoff.capabilities.locate import BuildValue, LocatorError, locate_schema_version
from airflow_handoff.capabilities.patterns import AIRFLOW_VERSION_PATTERN, SCHEMA_VERSION_PATTERN
from airflow_handoff.capabilities.versions import parse_release

_SCHEMA_KEY = "supervisor_schema_version"
_OLDEST_SCHEMA_KEY = "oldest_schema_version"


def check_airflow_accepts_schema(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """
    Report a schema that the minimum Airflow version does not accept.

    Airflow versions that are newer than Handoff knows are not checked. A schema that is newer than any known
    one is only a warning, because a patch release can add it.
    """
    airflow = subject.get_string("min_airflow_version")
    key = _OLDEST_SCHEMA_KEY if subject.get_string(_OLDEST_SCHEMA_KEY) else _SCHEMA_KEY
    schema = subject.get_string(key)
    if not airflow or not schema:
        return
    if not re.fullmatch(AIRFLOW_VERSION_PATTERN, airflow) or not re.fullmatch(SCHEMA_VERSION_PATTERN, schema):
        return
    release = parse_release(airflow)
    if release[:2] > max(subject.schemas):
        return
    earlier_releases = [candidate for candidate in subject.schemas if candidate <= release]
    accepted_schemas = subject.schemas[max(earlier_releases)] if earlier_releases else None
    if accepted_schemas is None:
        oldest_release = ".".join(map(str, min(subject.schemas)))
        yield subject.build_finding(
            "airflow-without-supervisor",
            ("min_airflow_version",),
            f"Airflow {airflow} cannot run non-Python tasks",
            f"Write `min_airflow_version: '{oldest_release}'` or a later one.",
        )
    elif schema > max(subject.schemas[max(subject.schemas)]):
        yield subject.build_finding(
            "schema-unknown-to-airflow",
            (key,),
            f"schema {schema} is newer than any that this version of Handoff knows",
            f"Check that Airflow {airflow} accepts it, or upgrade Handoff.",
            warning=True,
        )
    elif schema not in accepted_schemas:
        schema_list = ", ".join(accepted_schemas)
        message = f"Airflow {airflow} does not support schema {schema}; it accepts {schema_list}"
        fix = _suggest_schema_fix(subject, key, schema, accepted_schemas[-1])
        yield subject.build_finding("schema-unknown-to-airflow", (key,), message, fix)


def _suggest_schema_fix(subject: ManifestContext, key: str, schema: str, newest_schema: str) -> str:
    """Suggest the newest schema that the minimum Airflow accepts, or an Airflow that accepts *schema*."""
    supporting_releases = [
        candidate for candidate in sorted(subject.schemas) if schema in subject.schemas[candidate]
    ]
    fix = f"Write `{key}: '{newest_schema}'`"
    if supporting_releases:
        first_release = ".".join(map(str, supporting_releases[0]))
        fix += f", or `min_airflow_version: '{first_release}'`"
    fix += "."
    if key == _SCHEMA_KEY and supporting_releases:
        fix += f" If the SDK supports both schemas, add `{_OLDEST_SCHEMA_KEY}: '{newest_schema}'` instead."
    return fix


def check_build_file_has_schema(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report a configured build file in which the schema version cannot be found."""
    build_value = _locate_build_schema(subject)
    if isinstance(build_value, LocatorError):
        yield ManifestFinding(
            build_value.path,
            build_value.line or 1,
            "schema-not-located",
            f"the schema version could not be read from the build file: {build_value.reason}",
            "Fix the `build_file` or `key` setting. The manifest itself may be correct.",
        )


def check_schema_matches_build_file(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report a schema version that differs from the one in the build file."""
    build_value = _locate_build_schema(subject)
    declared_schema = subject.get_string(_SCHEMA_KEY)
    if isinstance(build_value, BuildValue) and declared_schema and build_value.value != declared_schema:
        yield subject.build_finding(
            "schema-differs-from-build",
            (_SCHEMA_KEY,),
            f"the manifest declares {declared_schema}, "
            f"but {build_value.path} has {build_value.key} = {build_value.value}",
            f"Write `{_SCHEMA_KEY}: '{build_value.value}'`, or change the build file.",
        )


def _locate_build_schema(subject: ManifestContext) -> BuildValue | LocatorError | None:
    if subject.build_file is None:
        return None
    try:
        return locate_schema_version(subject.build_file.path, subject.build_file.key)
    except LocatorError as error:
        return error


SCHEMA_RULES: tuple[Rule, ...] = (
    check_airflow_accepts_schema,
    check_build_file_has_schema,
    check_schema_matches_build_file,
)
