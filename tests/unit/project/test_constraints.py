"""The constraint file of an Airflow version is complete and is what is installed."""

from __future__ import annotations

import re
import sys
import tomllib
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from scripts import environment

ROOT = Path(__file__).resolve().parents[3]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())


def pinned(airflow: str) -> dict[str, str]:
    """Return name to version of the constraint file, for the running Python."""
    lines = (ROOT / environment.get_constraints_path(airflow)).read_text().splitlines()
    found = [Requirement(line) for line in lines if line and not line.lstrip().startswith("#")]
    return {
        canonicalize_name(r.name): str(r.specifier).removeprefix("==")
        for r in found
        if r.marker is None or r.marker.evaluate()
    }


def wanted(airflow: str) -> list[Requirement]:
    """Return what pyproject.toml asks for in the environment of the version."""
    extras = PROJECT["project"]["optional-dependencies"]
    texts = [*PROJECT["project"]["dependencies"], *environment.ENVIRONMENTS[airflow].requirements]
    texts += [text for extra in environment.EXTRAS for text in extras[extra]]
    texts += [
        text for g in environment.ENVIRONMENTS[airflow].groups for text in PROJECT["dependency-groups"][g]
    ]
    found = [Requirement(text) for text in texts]
    # The index may lack the metapackage.
    found = [r for r in found if r.name != "apache-airflow"]
    return [r for r in found if r.marker is None or r.marker.evaluate()]


@pytest.mark.parametrize("airflow", list(environment.ENVIRONMENTS))
def test_every_requirement_is_pinned_and_fits(airflow):
    """After a change of dependencies ``make constraints`` has been run."""
    pins = pinned(airflow)
    missing = [str(r) for r in wanted(airflow) if canonicalize_name(r.name) not in pins]
    assert not missing, f"run `make constraints`: {missing}"
    unfit = [
        str(r) for r in wanted(airflow) if not r.specifier.contains(pins[canonicalize_name(r.name)], True)
    ]
    assert not unfit, f"run `make constraints`: {unfit}"


@pytest.mark.skipif(not Path(sys.prefix).name.startswith(".venv-"), reason="Only Make pins its environments.")
def test_installed_versions_match_constraints():
    """The constraint file was used: no installed distribution differs from it."""
    running = ".".join(version("apache-airflow-core").split(".")[:2])
    different = {}
    for name, pin in pinned(running).items():
        try:
            found = version(name)
        except PackageNotFoundError:
            continue
        if found != pin:
            different[name] = (found, pin)
    assert not different, f"run `make venv AIRFLOW={running}`"


def test_the_constraints_name_no_index():
    """The package index depends on the machine."""
    for airflow in environment.ENVIRONMENTS:
        text = (ROOT / environment.get_constraints_path(airflow)).read_text()
        assert not re.search(r"https?://|--(extra-)?index|--find-links", text)
