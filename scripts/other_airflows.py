"""Test Airflow releases that have no constraint file.

    python scripts/other_airflows.py newest          # the newest release or pre-release, without constraints
    python scripts/other_airflows.py patches         # the guards on every patch release from 3.1.0
    python scripts/other_airflows.py 3.2.0 3.3.0     # the guards on these releases

Each release is installed in a temporary environment. The exit code is 1 if one fails, or conflicts with
Handoff's requirements.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from scripts.environment import EXTRAS, PINS, ROOT, ask_uv

CORE = "apache-airflow-core"
OLDEST = (3, 1, 0)
#: Refused marks and clears, and the start check.
GUARD_TESTS = ["tests/model/test_refusals.py", "tests/model/test_doctor.py::test_dag_proves_the_start_check"]
#: These also cover votes, retries and every endpoint that can change a task.
NEWEST_TESTS = [
    *GUARD_TESTS,
    "tests/model/test_partial_clears.py",
    "tests/model/test_start_check.py",
    "tests/model/test_recovery.py",
    "tests/model/test_generated.py",
]
_SHOWN_LINES = 40


def main() -> int:
    """Test the releases on the command line, one at a time, and print a line for each."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("releases", nargs="+", help="newest, patches, or versions")
    names = parser.parse_args().releases
    is_newest = names == ["newest"]
    if is_newest:
        versions = published()
    elif names == ["patches"]:
        versions = [one for one in reversed(published()) if is_supported_patch(one)]
    else:
        versions = names
    results = []
    # One environment serves all releases, so that unchanged packages are not compiled again.
    with tempfile.TemporaryDirectory(prefix="handoff-airflow-") as folder:
        for version in versions:
            if not is_complete(version, Path(folder)):
                print(f"Airflow {version}: skipped (the index lacks a package that it requires)", flush=True)
                continue
            passed, output = check_release(version, Path(folder), is_newest=is_newest)
            lines = output.strip().splitlines()
            if not passed:
                print("\n".join(lines[-_SHOWN_LINES:]), file=sys.stderr, flush=True)
            print(f"Airflow {version}: {'ok' if passed else 'FAILED'} ({lines[-1]})", flush=True)
            results.append(passed)
            if is_newest:
                break
    return 0 if results and all(results) else 1


def published() -> list[str]:
    """Return the versions of Airflow on the package index, newest first, including pre-releases."""
    command = [sys.executable, "-m", "pip", "index", "versions", "--pre", CORE]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if (found := re.search(r"Available versions: (.+)", done.stdout)) is None:
        sys.exit(f"Cannot list the versions of {CORE}:\n{done.stderr}")
    return found[1].split(", ")


def is_supported_patch(version: str) -> bool:
    """Return whether a version is a final release from 3.1.0 on."""
    return bool(re.fullmatch(r"[\d.]+", version)) and tuple(map(int, version.split("."))) >= OLDEST


def check_release(version: str, folder: Path, *, is_newest: bool) -> tuple[bool, str]:
    """Install a release, run the doctor and the tests, and return whether they passed, with their output."""
    if problem := install(version, folder, bounds=[] if is_newest else bounds_of(version)):
        return False, f"{problem}\ncannot be installed"
    programs = folder / "venv" / "bin"
    environment = {**os.environ, "AIRFLOW_HOME": str(folder / version), "HANDOFF_DATABASE": "sqlite"}

    def run(*command: str | Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)

    doctor = run(programs / "handoff", "doctor", "--no-probe")
    tests = NEWEST_TESTS if is_newest else GUARD_TESTS
    options = ("-q", "-m", "not full", "--tb=short", "--show-capture=no", "--maxfail=3", "--disable-warnings")
    pytest = run(programs / "python", "-m", "pytest", *options, *dict.fromkeys(tests))
    if doctor.returncode or "unreviewed-route" in doctor.stdout:
        return False, f"{pytest.stdout}{doctor.stdout}{doctor.stderr}\nthe doctor found an incompatibility"
    return pytest.returncode == 0, pytest.stderr + pytest.stdout


def bounds_of(version: str) -> list[str]:
    """Return the upper bounds without which an older release does not start."""
    minor = ".".join(version.split(".")[:2])
    pins = PINS.get(minor, [])
    if minor == "3.1" and version not in ("3.1.7", "3.1.8"):
        # These releases fail with the PyJWT that later versions of flask-jwt-extended need.
        pins = [*PINS["3.1.0"], "flask-jwt-extended<4.7.2"]
    elif version == "3.1.7":
        pins = [pin for pin in PINS["3.1.0"] if not pin.startswith("pyjwt")]
    return [pin for pin in pins if not pin.startswith("apache-airflow")]


def is_complete(version: str, folder: Path) -> bool:
    """Return whether a release can be installed without Handoff. Its packages are published one by one."""
    options = resolver_options(version, folder)
    return ask_uv("pip", "compile", "-", *options, typed=f"{CORE}=={version}").returncode == 0


def resolver_options(version: str, folder: Path) -> list[str | Path]:
    """Return the options with which uv can resolve a release."""
    # The metapackage is sometimes published after the others.
    has_metapackage = not ask_uv(
        "pip", "compile", "-", "--no-deps", typed=f"apache-airflow=={version}"
    ).returncode
    override = folder / "override.txt"
    override.write_text("" if has_metapackage else "apache-airflow; python_full_version < '3'\n")
    # A pre-release pins other pre-releases, which uv accepts only if all are allowed.
    prereleases = [] if is_supported_patch(version) else ["--prerelease", "allow"]
    return ["--override", override, *prereleases]


def install(version: str, folder: Path, *, bounds: list[str]) -> str | None:
    """Create or update ``venv`` in a folder, and return the error if that fails."""
    venv = folder / "venv"
    created = ask_uv("venv", "--allow-existing", "--python", sys.executable, venv)
    if created.returncode:
        return created.stderr
    done = ask_uv(
        *("pip", "install", "--exact", "--upgrade", "--python", venv, *resolver_options(version, folder)),
        *("--editable", f".[{','.join(EXTRAS)}]", "--group", "fab", f"{CORE}=={version}", *bounds),
    )
    return done.stderr if done.returncode else None


if __name__ == "__main__":
    sys.exit(main())
