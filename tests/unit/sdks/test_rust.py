"""The Rust SDK: its own suite and its bundles."""

from __future__ import annotations

import json
import os
import re
import runpy
import shutil
import subprocess
from pathlib import Path

import pytest
from dev.bundles import pack_program
from tests.tools import require_tools

from airflow_handoff.bundles.readers import read_executable
from airflow_handoff.capabilities.locate import load_toml
from airflow_handoff.compat.versions import HAS_COORDINATORS

ROOT = Path(__file__).resolve().parents[3]
SDK = ROOT / "sdks" / "rust"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not HAS_COORDINATORS, reason="once is enough: with the newest Airflow"),
]


def cargo(*arguments: str, **environment: str) -> str:
    """Run cargo. If it is missing, fail in CI and skip elsewhere."""
    require_tools("cargo")
    program = shutil.which("cargo")
    done = subprocess.run(
        [program, *arguments],
        cwd=SDK,
        env={**os.environ, **environment},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout[-4000:]
    return done.stdout


@pytest.mark.full
def test_the_suite_passes():
    """Unit tests, captured frames, the README and the example against a scripted supervisor."""
    results = re.findall(r"test result: ok\. (\d+) passed; (\d+) failed", cargo("test", "--all-features"))
    assert sum(int(passed) for passed, _ in results) >= 50
    assert all(failed == "0" for _, failed in results)


@pytest.mark.full
def test_values_with_arbitrary_precision():
    """Any crate in a program can enable this feature of ``serde_json``."""
    assert "test result: ok" in cargo("test", "--test=values", "--features=serde_json/arbitrary_precision")


@pytest.mark.full
def test_rustfmt_and_clippy_report_nothing():
    """Examples and tests are included."""
    assert cargo("fmt", "--check") == ""
    cargo("clippy", "--all-targets", "--all-features", "--", "-D", "warnings")


@pytest.mark.full
def test_the_api_docs_build_without_a_warning():
    """Every public item is documented, and all links resolve."""
    cargo("doc", "--no-deps", RUSTDOCFLAGS="-D warnings")
    target = Path(os.environ.get("CARGO_TARGET_DIR", SDK / "target"))
    assert (target / "doc" / "airflow_handoff_sdk" / "struct.Context.html").is_file()


@pytest.mark.full
def test_the_crate_can_be_packaged():
    """The packaged crate builds, and does not contain the capability manifest."""
    files = cargo("package", "--list", "--allow-dirty").splitlines()
    assert {"src/lib.rs", "src/messages.rs", "README.md"} <= set(files)
    assert "capabilities.yaml" not in files
    # A persistent target directory caches the dependencies. It must not be the SDK's own, or cargo would
    # confuse the packaged sources with the SDK's and miss later changes.
    built = Path(os.environ.get("CARGO_TARGET_DIR", SDK / "target")) / "packed"
    cargo("package", "--allow-dirty", "--quiet", CARGO_TARGET_DIR=str(built))


def test_a_packed_program_is_a_bundle_for_every_reader(tmp_path):
    """Handoff and Airflow both read the bundle and find its tasks."""
    from airflow.sdk.coordinators.executable.coordinator import _Bundle

    cargo("build", "--example", "states")
    built = Path(os.environ.get("CARGO_TARGET_DIR", SDK / "target")) / "debug"
    bundle, source = tmp_path / "states", SDK / "examples" / "states.rs"
    pack_program(built / "examples" / "states", bundle, source)
    found = read_executable(bundle)
    assert set(found.digests) == {"binary", "manifest", "source"}
    assert found.metadata.sdk.supervisor_schema_version == "2026-10-30"
    assert "ask" in found.metadata.dags["sdks_rust"].tasks
    assert _Bundle.find([tmp_path], "sdks_rust").schema_version == "2026-10-30"


def test_readme_configuration_is_valid():
    """The coordinator of the README exists and takes these keywords."""
    from airflow_handoff.coordinators.languages import Executables

    line = re.search(r"^coordinators = (.*)$", (SDK / "README.md").read_text(), re.MULTILINE)
    (entry,) = json.loads(line[1]).values()
    assert entry["classpath"] == "airflow_handoff.coordinators.ExecutableCoordinator"
    Executables(**entry["kwargs"])


def test_the_benchmark_measures_what_the_readme_builds():
    """The profile of the README is the one of the measured program, and so is its cargo configuration."""
    readme = (SDK / "README.md").read_text()
    package, config = re.findall(r"^```toml\n(.*?)^```", readme, re.DOTALL | re.MULTILINE)
    profile = load_toml(package)["profile"]["release"]
    measured = load_toml((SDK / "Cargo.toml").read_text())["profile"]["release"]
    # Unwinding is cargo's default; here it is named because the reports of panics need it.
    assert measured == {**profile, "panic": "unwind"}
    settings = load_toml(config)
    (triple,) = settings["target"]
    assert settings["build"]["target"] == triple
    assert settings["target"][triple]["rustflags"] == ["-C", "target-feature=+crt-static"]
    assert "\nhandoff bundle build " in readme  # It uses the release profile.
    bench = runpy.run_path(str(ROOT / "benchmarks" / "sdks.py"))
    assert bench["read_cargo_config"](triple) == config
