"""Read the main class and schema version from a set of JARs. They can be in different JARs."""

from __future__ import annotations

import zipfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from airflow_handoff.bundles.metadata import Bundle, BundleMetadata, InvalidBundle, Sdk
from airflow_handoff.exceptions import BundleError

MANIFEST = "META-INF/MANIFEST.MF"
MAIN_CLASS = "Main-Class"
SCHEMA_ATTRIBUTE = "Airflow-Supervisor-Schema-Version"
#: The checks that ``handoff bundle verify`` shows, in order.
RULES = ("archive-readable", "manifest-size")
#: The other sections have no limit, because a signed JAR has one for each of its files.
_MAX_MAIN_SECTION_BYTES = 16 * 1024 * 1024


def parse_main_section(content: bytes) -> dict[str, str]:
    """
    Return the main attributes of a JAR manifest, with their case-insensitive names in lowercase.

    Lines wrap at 72 bytes, possibly inside a character, so they are joined before decoding.

    :raises InvalidBundle: If the main section is too long.
    """
    unwrapped = content.replace(b"\r\n", b"\n").replace(b"\r", b"\n").replace(b"\n ", b"")
    main_section, blank_line, _ = unwrapped.partition(b"\n\n")
    if not blank_line and len(content) > _MAX_MAIN_SECTION_BYTES:
        problem = f"the main section of {MANIFEST} must be at most {_MAX_MAIN_SECTION_BYTES} bytes"
        raise InvalidBundle(problem, "manifest-size")
    attributes = {}
    for line in main_section.decode("utf-8", "replace").split("\n"):
        name, colon, value = line.partition(":")
        if colon:
            attributes[name.lower()] = value.removeprefix(" ")
    return attributes


def read_jar(stream: BinaryIO) -> BundleMetadata:
    """
    Read the metadata of a JAR, which is empty for most libraries.

    :raises InvalidBundle: If the file is not a valid JAR.
    """
    try:
        with zipfile.ZipFile(stream) as jar:
            name = next((name for name in jar.namelist() if name.upper() == MANIFEST), None)
            if name is None:
                return BundleMetadata(sdk=Sdk(language="java"))
            with jar.open(name) as manifest:
                content = manifest.read(_MAX_MAIN_SECTION_BYTES + 1)
    except Exception as error:  # Each decompressor raises different exceptions.
        raise InvalidBundle(
            f"not a readable jar: {str(error) or type(error).__name__}", "archive-readable"
        ) from error
    attributes = parse_main_section(content)
    schema = attributes.get(SCHEMA_ATTRIBUTE.lower(), "").strip() or None
    main_class = attributes.get(MAIN_CLASS.lower(), "").strip() or None
    return BundleMetadata(sdk=Sdk(language="java", supervisor_schema_version=schema), main_class=main_class)


@dataclass(frozen=True)
class JavaProgram:
    """
    A Java program assembled from a set of JARs.

    :param main_class: The class to run.
    :param schema_version: The supervisor schema, or ``None`` if no JAR declares one.
    :param classpath: All JARs, in a stable order.
    """

    main_class: str
    schema_version: str | None
    classpath: tuple[Path, ...]


def assemble_java_program(
    jars: Iterable[Bundle], main_class: str = "", roots: Sequence[Path] = ()
) -> JavaProgram:
    """
    Combine JARs into a program.

    :param main_class: The class to run. Required if several JARs declare one.
    :param roots: The directories to name in errors.
    :raises BundleError: If the main class is missing or ambiguous, or the JARs declare different schemas.
    """
    sorted_jars = sorted(jars, key=lambda jar: jar.path.as_posix())  # The same order as in Airflow.
    location = ":".join(map(str, roots))
    if not sorted_jars:
        raise BundleError(location or "jars_root", "no jar was found")
    if not location:
        location = str(sorted_jars[0].path.parent)
    if not main_class:
        paths_by_class: dict[str, Path] = {
            jar.metadata.main_class: jar.path for jar in sorted_jars if jar.metadata.main_class
        }
        main_class = _require_unique_value(paths_by_class, location, MAIN_CLASS, "set main_class")
        if not main_class:
            raise BundleError(
                location, f"none of {len(sorted_jars)} jars declares a {MAIN_CLASS}: set main_class"
            )
    paths_by_schema: dict[str, Path] = {
        jar.metadata.schema_version: jar.path for jar in sorted_jars if jar.metadata.schema_version
    }
    schema = _require_unique_value(paths_by_schema, location, SCHEMA_ATTRIBUTE, "use only one SDK version")
    return JavaProgram(main_class, schema or None, tuple(jar.path for jar in sorted_jars))


def _require_unique_value(paths_by_value: Mapping[str, Path], location: str, attribute: str, fix: str) -> str:
    if len(paths_by_value) > 1:
        conflicts = " and ".join(
            f"{value} in {path}" for value, path in sorted(paths_by_value.items(), key=str)
        )
        raise BundleError(location, f"several jars declare a {attribute}, {conflicts}: {fix}")
    return next(iter(paths_by_value), "")
