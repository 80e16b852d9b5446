"""Create ``.venv-<name>`` with one Airflow version, Handoff and the test tools.

    python scripts/environment.py 3.4              # or several names, `all` or `fab`
    python scripts/environment.py 3.4 --only demo  # only what `make demo` needs
    python scripts/environment.py --compile        # regenerate constraints/airflow-*.txt

It requires only Python with pip and network access.
"""

from __future__ import annotations

import argparse
import fcntl
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from scripts.airflow_releases import RELEASE_DAYS, get_resolver_options, resolve_airflow
from scripts.installer import ROOT, TOOLS, InstallError, find_python, run_uv

CURRENT_PYTHON = f"{sys.version_info.major}.{sys.version_info.minor}"
PROJECT_PYTHON = (ROOT / ".python-version").read_text().strip()
AMAZON_PROVIDER = "apache-airflow-providers-amazon[s3fs]"


@dataclass(frozen=True)
class Environment:
    """The definition of a virtual environment.

    :param airflow: The Airflow release.
    :param expected: The major or minor versions that this environment is meant to cover, by package.
    :param groups: Dependency groups of ``pyproject.toml``.
    :param python: The Python version, if it is not the default.
    :param packages: Further requirements of the Airflow installation.
    :param is_release_day: Whether Airflow has the packages of its release day instead of today's.
    """

    airflow: str
    expected: Mapping[str, str]
    groups: Sequence[str] = ("test",)
    python: str | None = None
    packages: Sequence[str] = ()
    is_release_day: bool = True

    @property
    def requirements(self) -> list[str]:
        """What is installed besides Handoff and the groups."""
        return [f"apache-airflow-core=={self.airflow}", *self.packages]

    @property
    def python_version(self) -> str:
        """The version of its interpreter."""
        # The packages of a release day have no builds for a later Python.
        default = PROJECT_PYTHON if self.is_release_day else CURRENT_PYTHON
        return self.python or default

    def add_fab(self, version: str, *groups: str) -> Environment:
        """Return a variant with the FAB auth manager, whose pins conflict with some test tools."""
        expected = {**self.expected, "apache-airflow-providers-fab": version}
        return replace(self, expected=expected, groups=("fab", *groups))


ENVIRONMENTS = {
    "3.1": Environment("3.1.3", {"sqlalchemy": "1.4", "pandas": "2.1"}, python="3.11"),
    "3.2": Environment("3.2.2", {"sqlalchemy": "2.0", "pandas": "3"}),
    "3.3": Environment("3.3.2", {"sqlalchemy": "2.0", "pandas": "3"}, groups=("test", "git")),
    "3.4": Environment(
        "3.4.1",
        {"sqlalchemy": "2.1", "pandas": "3"},
        groups=("test", "lint", "docs", "node", "git", "ai", "coverage", "tables", "browser"),
        is_release_day=False,
    ),
}
VERSIONS = tuple(ENVIRONMENTS)
OLDEST = VERSIONS[0]
NEWEST = VERSIONS[-1]
ENVIRONMENTS |= {
    "3.1-fab": ENVIRONMENTS["3.1"].add_fab("3.0"),
    "3.2-fab": ENVIRONMENTS["3.2"].add_fab("3.6"),
    "3.3-fab": ENVIRONMENTS["3.3"].add_fab("3.9"),
    "3.4-fab": ENVIRONMENTS["3.4"].add_fab("3.12", "sso", "browser"),
    # The oldest supported release, which lacks some APIs of later 3.1 releases.
    "3.1.0": replace(ENVIRONMENTS["3.1"], airflow="3.1.0"),
    # The release on which the upgrade fixtures for Airflow 3.1 were recorded.
    "3.1.8": Environment("3.1.8", {"sqlalchemy": "2.0"}, python="3.11"),
    # These executors have their own environment, because they slow down Airflow's start.
    "3.4-executors": replace(
        ENVIRONMENTS["3.4"],
        groups=("test",),
        packages=("apache-airflow-providers-cncf-kubernetes>=12", "apache-airflow-providers-edge3>=5"),
    ),
    # For attachments in S3. The newest one also has the server, for dev/s3.py.
    "3.1-s3": replace(ENVIRONMENTS["3.1"], packages=(AMAZON_PROVIDER,)),
    "3.4-s3": replace(
        ENVIRONMENTS["3.4"],
        groups=("test",),
        packages=(AMAZON_PROVIDER, "moto[s3]>=5", "flask", "flask-cors"),
    ),
    # The packages of Amazon MWAA's image, for dev/managed.py.
    "3.3.1-fab": Environment(
        "3.3.1",
        {"sqlalchemy": "2.0"},
        packages=(
            "apache-airflow-providers-fab==3.8.0",
            "apache-airflow-providers-celery==3.23.1",
            "celery[redis]==5.6.3",
            "fastapi==0.136.3",
            "gunicorn==26.0.0",
        ),
    ).add_fab("3.8"),
}
ALIASES = {
    "all": VERSIONS,
    "fab": tuple(f"{version}-fab" for version in VERSIONS),
    "minimum": ("3.1.0",),
    "executors": ("3.4-executors",),
    "managed": ("3.3.1-fab",),
}
EXTRAS = ("airflow", "client", "server")
#: The dependency groups of ``make demo`` and ``make test``.
PARTS = {"demo": ("node",), "test": ("node", "test")}


def main() -> int:
    """Create the environments given on the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("names", nargs="*", help=", ".join([*ENVIRONMENTS, *ALIASES]))
    parser.add_argument("--only", choices=PARTS, help="install only what this Make target needs")
    parser.add_argument("--compile", action="store_true", help="regenerate the constraint files")
    parser.add_argument("--keep-pins", action="store_true", help="with --compile, upgrade only if necessary")
    options = parser.parse_args()
    names = [name for alias in options.names for name in ALIASES.get(alias, [alias])]
    if unknown := [name for name in names if name not in ENVIRONMENTS]:
        parser.error(f"unknown environment {', '.join(unknown)}; choose from {', '.join(ENVIRONMENTS)}")
    try:
        with lock_environments():
            if options.compile:
                for name in names or ENVIRONMENTS:
                    compile_constraints(name, upgrade=not options.keep_pins)
            else:
                for name in names or [NEWEST]:
                    create_environment(name, options.only)
    except InstallError as error:
        print(error, file=sys.stderr)
        return 1
    return 0


@contextmanager
def lock_environments() -> Iterator[None]:
    """Hold a lock so that concurrent ``make`` commands do not modify the same environment."""
    TOOLS.mkdir(exist_ok=True)
    with (TOOLS / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print("Another process is creating environments; waiting for it to finish.", flush=True)
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def compile_constraints(name: str, *, upgrade: bool) -> None:
    """Resolve Airflow first, and then Handoff and the test tools under its pins, as a user would."""
    environment = ENVIRONMENTS[name]
    python = environment.python or "3.11"
    options = [f"--extra={extra}" for extra in EXTRAS] + [f"--group={group}" for group in environment.groups]
    if upgrade:
        options.append("--upgrade")
    if environment.is_release_day:
        day = RELEASE_DAYS[environment.airflow]
        pins = TOOLS / "release-day.txt"
        pins.write_text(resolve_airflow(environment.airflow, python, day, environment.packages))
        options.append(f"--constraint={pins.relative_to(ROOT)}")
    run_uv(
        "pip",
        "compile",
        "pyproject.toml",
        "-",
        *options,
        *get_resolver_options(environment.airflow),
        "--universal",
        "--python-version",
        python,
        "--output-file",
        get_constraints_path(name),
        "--no-annotate",
        "--custom-compile-command",
        "make constraints",
        stdin="\n".join(environment.requirements),
    )
    print(f"Wrote {get_constraints_path(name)}", flush=True)


def create_environment(name: str, part: str | None) -> None:
    """Create or update an environment, or only one of its :data:`PARTS`."""
    environment = ENVIRONMENTS[name]
    venv = ROOT / f".venv-{name}"
    python = environment.python_version
    print(f"Installing Airflow {environment.airflow} on Python {python} in {venv.name}", flush=True)
    if read_python_version(venv) != python:
        run_uv("venv", "--seed", "--clear", "--python", find_python(python), venv)
    groups = PARTS[part] if part else environment.groups
    run_uv(
        "pip",
        "install",
        "--python",
        venv,
        "--constraint",
        get_constraints_path(name),
        "--editable",
        f".[{','.join(EXTRAS)}]",
        *(f"--group={group}" for group in groups),
        *environment.requirements,
        *get_resolver_options(environment.airflow),
    )
    if os.environ.get("PYTHONDONTWRITEBYTECODE"):
        # Every process would compile Airflow again. Some packages contain files that do not compile.
        command = [venv / "bin" / "python", "-m", "compileall", "-qq", "provider", venv / "lib"]
        subprocess.run(command, cwd=ROOT, check=False)
    if part != "demo":
        check_versions(venv, {"apache-airflow-core": environment.airflow, **environment.expected})
    (venv / (f"ready-{part}" if part else "ready")).touch()
    if name == NEWEST:
        link_latest_environment(venv)


def link_latest_environment(venv: Path) -> None:
    """Give the hooks a path that does not name a version. ``.venv`` belongs to the contributor."""
    link = ROOT / ".venv-latest"
    link.unlink(missing_ok=True)
    link.symlink_to(venv.name)
    own_venv = ROOT / ".venv"
    # Through such a link, `uv sync` would replace the pinned packages.
    if own_venv.is_symlink() and own_venv.resolve() == venv.resolve():
        own_venv.unlink()


def check_versions(venv: Path, expected: Mapping[str, str]) -> None:
    """Raise :class:`InstallError` unless each package has the expected version, or one that extends it."""
    installed = read_package_versions(venv)
    for package, version in expected.items():
        actual = installed.get(package, "none")
        if not f"{actual}.".startswith(f"{version}."):
            raise InstallError(f"Expected {package} {version} in {venv.name}, got {actual}.")


def read_package_versions(venv: Path) -> dict[str, str]:
    """Return the version of each installed package."""
    lines = run_uv("pip", "list", "--python", venv, "--format", "freeze").splitlines()
    return dict(line.split("==") for line in lines)


def read_python_version(venv: Path) -> str | None:
    """Return the minor version of an environment's interpreter, or ``None`` if it has none."""
    python = venv / "bin" / "python"
    if not python.exists():
        return None
    program = "import sysconfig; print(sysconfig.get_python_version())"
    return subprocess.check_output([python, "-c", program], text=True).strip()


def get_constraints_path(name: str) -> Path:
    """Return the constraint file of an environment, relative to the project root."""
    return Path("constraints", f"airflow-{name}.txt")


if __name__ == "__main__":
    sys.exit(main())
