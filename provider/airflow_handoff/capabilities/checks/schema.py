"""Rules that compare the schema version with the minimum Airflow version and the SDK's build file."""

from __future__ import annotations

import re
from collections.abc import Iterator

from airflow_handoff.capabilities.checks.finding import Finding, Rule, Subject
from airflow_handoff.capabilities.locate import Located, LocatorError, locate_schema_version
from airflow_handoff.capabilities.patterns import AIRFLOW_VERSION, SCHEMA_VERSION
from airflow_handoff.capabilities.versions import release_of

_KEY = "supervisor_schema_version"
_OLDEST = "oldest_schema_version"


def schema_unknown_to_airflow(subject: Subject) -> Iterator[Finding]:
    """
    Report a schema that the minimum Airflow version does not accept.

    Airflow versions that are newer than Handoff knows are not checked. A schema that is newer than any known
    one is only a warning, because a patch release can add it.
    """
    airflow = subject.text("min_airflow_version")
    key = _OLDEST if subject.text(_OLDEST) else _KEY
    schema = subject.text(key)
    if not airflow or not schema:
        return
    if not re.fullmatch(AIRFLOW_VERSION, airflow) or not re.fullmatch(SCHEMA_VERSION, schema):
        return
    release = release_of(airflow)
    if release > max(subject.schemas):
        return
    accepted = subject.schemas.get(release)
    if accepted is None:
        oldest = ".".join(map(str, min(subject.schemas)))
        yield subject.finding(
            "airflow-without-supervisor",
            ("min_airflow_version",),
            f"Airflow {airflow} cannot run non-Python tasks",
            f"Write `min_airflow_version: '{oldest}'` or a later one.",
        )
    elif schema > max(subject.schemas[max(subject.schemas)]):
        yield subject.finding(
            "schema-unknown-to-airflow",
            (key,),
            f"schema {schema} is newer than any that this version of Handoff knows",
            f"Check that Airflow {airflow} accepts it, or upgrade Handoff.",
            warning=True,
        )
    elif schema not in accepted:
        later = [known for known in sorted(subject.schemas) if schema in subject.schemas[known]]
        message = f"Airflow {airflow} does not support schema {schema}; it accepts {', '.join(accepted)}"
        write = f"Write `{key}: '{accepted[-1]}'`" + (
            f", or `min_airflow_version: '{'.'.join(map(str, later[0]))}'`." if later else "."
        )
        if key == _KEY and later:
            write += f" If the SDK supports both schemas, add `{_OLDEST}: '{accepted[-1]}'` instead."
        yield subject.finding("schema-unknown-to-airflow", (key,), message, write)


def schema_not_located(subject: Subject) -> Iterator[Finding]:
    """Report a configured build file in which the schema version cannot be found."""
    located = _located(subject)
    if isinstance(located, LocatorError):
        yield Finding(
            located.path,
            located.line or 1,
            "schema-not-located",
            f"the schema version could not be read from the build file: {located.reason}",
            "Fix the `build_file` or `key` setting. The manifest itself may be correct.",
        )


def schema_differs_from_build(subject: Subject) -> Iterator[Finding]:
    """Report a schema version that differs from the one in the build file."""
    located = _located(subject)
    claimed = subject.text(_KEY)
    if isinstance(located, Located) and claimed and located.value != claimed:
        yield subject.finding(
            "schema-differs-from-build",
            (_KEY,),
            f"the manifest declares {claimed}, but {located.path} has {located.key} = {located.value}",
            f"Write `{_KEY}: '{located.value}'`, or change the build file.",
        )


def _located(subject: Subject) -> Located | LocatorError | None:
    if subject.build_file is None:
        return None
    try:
        return locate_schema_version(subject.build_file.path, subject.build_file.key)
    except LocatorError as error:
        return error


SCHEMA_RULES: tuple[Rule, ...] = (schema_unknown_to_airflow, schema_not_located, schema_differs_from_build)
