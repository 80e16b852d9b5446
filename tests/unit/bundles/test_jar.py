"""Jars, whose manifest entries may be in different files."""

from __future__ import annotations

import zipfile
from pathlib import Path

import pytest
from tests.unit.bundles.artifacts import jar

from airflow_handoff.bundles.jar import MAIN_CLASS, SCHEMA_ATTRIBUTE, JavaProgram, assemble_java_program
from airflow_handoff.bundles.metadata import Bundle
from airflow_handoff.bundles.readers import read_jar_file
from airflow_handoff.exceptions import BundleError

SDK = {SCHEMA_ATTRIBUTE: "2026-06-16"}
JOB = {MAIN_CLASS: "org.acme.jobs.with.a.very.long.package.name.that.must.be.continued.on.another.line.Main"}


def jars(folder: Path, **contents: dict[str, str] | None) -> list[Bundle]:
    """Write jars and read them."""
    found = []
    for name, attributes in contents.items():
        path = folder / f"{name}.jar"
        path.write_bytes(jar(attributes))
        bundle = read_jar_file(path)
        assert bundle is not None
        found.append(bundle)
    return found


def test_class_and_schema_come_from_different_jars(tmp_path: Path) -> None:
    """All jars are the classpath, in a stable order, and continued manifest lines are joined."""
    found = jars(tmp_path, sdk=SDK, job=JOB, lib=None)
    classpath = tuple(tmp_path / f"{name}.jar" for name in ("job", "lib", "sdk"))
    assert assemble_java_program(found) == JavaProgram(JOB[MAIN_CLASS], "2026-06-16", classpath)


def test_jar_manifest(tmp_path: Path) -> None:
    """Names are case-insensitive, and a line may wrap inside a multibyte character."""
    umlauts = "org.acme." + "ä" * 60
    line = f"MAIN-CLASS: {umlauts}".encode()
    assert line[72:73] == "ä".encode()[1:], "the fold is in the middle of a letter"
    folded = b"\r\n ".join([line[:72], line[72:143], line[143:]])
    content = b"manifest-version: 1.0\r\n" + folded + b"\r\nairflow-supervisor-SCHEMA-version: 2026-06-16\r\n"
    with zipfile.ZipFile(tmp_path / "job.jar", "w") as archive:
        archive.writestr("meta-inf/Manifest.mf", content + b"\r\nName: x\r\nMain-Class: no\r\n")
    bundle = read_jar_file(tmp_path / "job.jar")
    assert bundle is not None
    assert (bundle.metadata.main_class, bundle.metadata.schema_version) == (umlauts, "2026-06-16")


def test_only_the_main_section_of_a_manifest_has_a_limit(tmp_path: Path) -> None:
    """A signed JAR has a section for each of its files."""
    for name, separator in {"signed.jar": "\r\n", "endless.jar": ""}.items():
        with zipfile.ZipFile(tmp_path / name, "w") as archive:
            archive.writestr("META-INF/MANIFEST.MF", f"Main-Class: A\r\n{separator}Name: {'x' * 2**24}")
    assert read_jar_file(tmp_path / "signed.jar").metadata.main_class == "A"
    with pytest.raises(BundleError, match="main section"):
        read_jar_file(tmp_path / "endless.jar")


def test_explicit_class_needs_no_manifest(tmp_path: Path) -> None:
    """The argument also selects among several main classes."""
    found = jars(tmp_path, a={MAIN_CLASS: "A"}, b={MAIN_CLASS: "B"})
    assert assemble_java_program(found, main_class="C").main_class == "C"
    assert assemble_java_program(found, main_class="C").schema_version is None


def test_conflicting_jars_are_rejected(tmp_path: Path) -> None:
    """Directory order does not decide between main classes or SDKs."""
    with pytest.raises(BundleError, match=r"A in .*a\.jar and B in .*b\.jar: set main_class"):
        assemble_java_program(jars(tmp_path, a={MAIN_CLASS: "A"}, b={MAIN_CLASS: "B"}))
    with pytest.raises(BundleError, match=r"c\.jar and .*d\.jar"):
        assemble_java_program(jars(tmp_path, c={MAIN_CLASS: "A", **SDK}, d={SCHEMA_ATTRIBUTE: "2026-10-30"}))


def test_invalid_jars(tmp_path: Path) -> None:
    """A missing JAR, a missing class and a corrupt JAR have distinct errors."""
    with pytest.raises(BundleError, match="no jar"):
        assemble_java_program([], roots=[tmp_path])
    with pytest.raises(BundleError, match="Main-Class: set main_class"):
        assemble_java_program(jars(tmp_path, lib=None))
    broken = tmp_path / "broken.jar"
    broken.write_bytes(jar(JOB)[:-30])
    with pytest.raises(BundleError, match="not a readable jar"):
        read_jar_file(broken)
    assert read_jar_file(tmp_path / "x.txt") is None
