"""Install Handoff's wheel under the packages of each Airflow release, and run one journey.

    python scripts/other_airflows.py                 # every release
    python scripts/other_airflows.py 3.2.0 3.3.0     # only these releases
    python scripts/other_airflows.py newest          # the newest release or pre-release, with more tests

Except with `newest`, the results replace their rows in tests/patch-releases.md. The exit code is 1
if a release fails, or conflicts with Handoff's requirements.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from scripts.airflow_releases import RELEASE_DAYS, get_resolver_options, resolve_airflow
from scripts.environment import CURRENT_PYTHON, ENVIRONMENTS, NEWEST, read_package_versions
from scripts.installer import ROOT, InstallError, find_python, run_uv

REPORT = ROOT / "tests" / "patch-releases.md"
#: All extras except ``mcp``, which needs a newer Starlette than Airflow 3.1 allows.
EXTRAS = "airflow,apprise,client,holidays,pandas,server,slack,smtp,teams,testing,webhook"
JOURNEY = (
    "tests/model/operations/test_installation.py",
    "tests/model/guards/test_refusals.py",
    "tests/model/operations/test_doctor.py::test_dag_proves_the_start_check",
    "tests/unit/compat/test_imported_names.py",
)
#: These also cover votes, retries, every endpoint that can change a task, the decorators, mapping, the
#: guards and a program of each coordinator.
NEWEST_TESTS = (
    *JOURNEY,
    "tests/model/guards/test_partial_clears.py",
    "tests/model/guards/test_start_check.py",
    "tests/model/answers/test_recovery.py",
    "tests/model/generated/test_histories.py",
    "tests/model/guards/test_mapped_items.py",
    "tests/model/guards/test_rejections.py",
    "tests/model/guards/test_protected_records.py",
    "tests/inprocess/test_decorators.py",
    "tests/inprocess/test_runtime.py",
    "tests/unit/doctor/test_imports.py",
    "tests/unit/coordinators/test_go.py",
    "tests/unit/coordinators/test_languages.py",
    "tests/unit/coordinators/test_like_python.py",
    "tests/unit/coordinators/test_stub_options.py",
    "tests/unit/supervisor/test_xcoms.py",
    "tests/unit/arguments/test_effective.py::test_default_execution_timeout_does_not_end_a_wait",
    "tests/unit/arguments/test_record.py",
    "tests/unit/arguments/test_overrides.py",
)
#: The packages that have a column in the report.
COLUMNS = ("sqlalchemy", "apache-airflow-providers-fab", "pandas")
PASSED = "passed"
FAILED = "failed"
UNAVAILABLE = "not run: Airflow could not be installed"


@dataclass(frozen=True)
class Installation:
    """An Airflow release with the packages of one day, or the latest ones if *day* is ``None``."""

    release: str
    python: str
    day: str | None = None
    bounds: Sequence[str] = ()


def list_installations() -> list[Installation]:
    """Return each release on the oldest Python and its release day, and two with the latest packages."""
    installations = [Installation(release, "3.11", day) for release, day in RELEASE_DAYS.items()]
    # Airflow 3.1 cannot load a Fernet key with later versions of cryptography.
    installations.append(Installation("3.1.8", "3.11", bounds=["cryptography<51"]))
    installations.append(Installation(ENVIRONMENTS[NEWEST].airflow, "3.14"))
    return installations


def list_published_releases() -> list[str]:
    """Return the versions of Airflow on the package index, newest first, including pre-releases."""
    command = [sys.executable, "-m", "pip", "index", "versions", "--pre", "apache-airflow-core"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    versions = re.search(r"Available versions: (.+)", result.stdout)
    if versions is None:
        sys.exit(f"Cannot list the versions of Airflow:\n{result.stderr}")
    return versions[1].split(", ")


def check_installation(
    installation: Installation, wheel: Path, tests: Sequence[str]
) -> tuple[str, dict[str, str]]:
    """Install and test a release beside the wheel. Return the outcome and the versions of all packages."""
    print(f"Testing Airflow {installation.release} on Python {installation.python}", flush=True)
    try:
        pins = resolve_airflow(
            installation.release, installation.python, installation.day, installation.bounds
        )
    except InstallError as error:
        print(error, file=sys.stderr)
        return UNAVAILABLE, {}
    requirements = wheel.with_name("requirements.txt")
    requirements.write_text(pins)
    # Releases share an environment, so that unchanged packages are not compiled again.
    venv = wheel.with_name(f"python-{installation.python}")
    try:
        run_uv("venv", "--allow-existing", "--python", find_python(installation.python), venv)
        # This fails if Handoff needs another version of any of Airflow's packages.
        run_uv(
            "pip",
            "install",
            "--exact",
            "--python",
            venv,
            "--requirement",
            requirements,
            f"{wheel}[{EXTRAS}]",
            "--group",
            "fab",
            *get_resolver_options(installation.release),
        )
    except InstallError as error:
        print(error, file=sys.stderr)
        return FAILED, {}
    options = ("-q", "--tb=short", "--show-capture=no", "--disable-warnings")
    command = [venv / "bin" / "python", "-m", "pytest", *options]
    environment = {"HANDOFF_DATABASE": "sqlite", **os.environ}
    # The `human` fixture configures Airflow for its whole process.
    in_process = [test for test in tests if test.startswith("tests/inprocess/")]
    groups = filter(None, ([test for test in tests if test not in in_process], in_process))
    exit_codes = [subprocess.call([*command, *group], cwd=ROOT, env=environment) for group in groups]
    return FAILED if any(exit_codes) else PASSED, read_package_versions(venv)


def record_result(installation: Installation, outcome: str, versions: dict[str, str]) -> None:
    """Print the result, and add or replace its row in the manual."""
    key = f"| {installation.release} | {installation.day or 'latest'} |"
    cells = [installation.python, *(versions.get(name, "") for name in COLUMNS), outcome]
    row = f"{key} {' | '.join(cells)} |"
    print(row, flush=True)
    before, table, after = re.split(r"<!-- releases:(?:begin|end) -->", REPORT.read_text(encoding="utf-8"))
    heading, separator, *rows = table.strip().splitlines()
    rows = sorted([row, *(other for other in rows if not other.startswith(key))])
    table = "\n".join([heading, separator, *rows])
    REPORT.write_text(f"{before}<!-- releases:begin -->\n\n{table}\n\n<!-- releases:end -->{after}", "utf-8")


def check_newest(wheel: Path) -> str:
    """Test the newest release that can be installed. Its packages are published one by one."""
    for release in list_published_releases():
        outcome, _ = check_installation(Installation(release, CURRENT_PYTHON), wheel, NEWEST_TESTS)
        if outcome != UNAVAILABLE:
            return outcome
    return UNAVAILABLE


def main() -> int:
    """Test the releases on the command line, one at a time."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("releases", nargs="*", default=list(RELEASE_DAYS), help="versions, or newest")
    releases = parser.parse_args().releases
    if unknown := set(releases) - {"newest", *RELEASE_DAYS}:
        parser.error(f"add the release day of {', '.join(sorted(unknown))} to scripts/airflow_releases.py")
    outcomes = []
    with tempfile.TemporaryDirectory(prefix="handoff-airflow-") as folder:
        run_uv("build", "--wheel", "--out-dir", folder)
        (wheel,) = Path(folder).glob("*.whl")
        if "newest" in releases:
            outcomes.append(check_newest(wheel))
        for installation in list_installations():
            if installation.release in releases:
                outcome, versions = check_installation(installation, wheel, JOURNEY)
                record_result(installation, outcome, versions)
                outcomes.append(outcome)
    return 0 if PASSED in outcomes and FAILED not in outcomes else 1


if __name__ == "__main__":
    sys.exit(main())
