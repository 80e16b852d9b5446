"""Create ``.venv-<version>`` with one Airflow version, Handoff and the test tools.

    python scripts/environment.py 3.4          # or several versions, or `all`
    python scripts/environment.py fab          # the same versions with the FAB auth manager, for system tests
    python scripts/environment.py --compile    # regenerate constraints/airflow-*.txt

It requires only Python with pip and network access, and installs uv in ``.tools``.
"""

from __future__ import annotations

import argparse
import fcntl
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
TOOLS = ROOT / ".tools"
UV_VERSION = "0.13.9"

#: The Airflow pins, oldest first. The constraint files pin all other packages.
PINS = {
    # Airflow 3.1 cannot load a Fernet key with later cryptography versions. It also tests pandas 2.
    "3.1": ["apache-airflow==3.1.8", "cryptography<51", "pandas<3"],
    # Airflow 3.2.2's API server and Dag processor fail to start with later FastAPI versions.
    "3.2": ["apache-airflow==3.2.2", "fastapi<0.137"],
    "3.3": ["apache-airflow==3.3.2"],
    "3.4": ["apache-airflow-core==3.4.0", "apache-airflow-task-sdk==1.4.0"],
}
NEWEST = list(PINS)[-1]
#: The minor versions of Python 3 that each Airflow version and the pinned standard provider support.
PYTHONS = {"3.1": range(11, 14), "3.2": range(11, 15), "3.3": range(11, 15), "3.4": range(11, 15)}
#: The ``apache-airflow`` metapackage, which is omitted if the index does not have this version.
METAPACKAGE = {"3.4": "apache-airflow==3.4.0"}
EXTRAS = ["airflow", "client", "server"]
#: Only the newest environment checks style and builds the documentation.
GROUPS = {"3.1": ["test"], "3.2": ["test"], "3.3": ["test", "git"]}
GROUPS[NEWEST] = ["test", "lint", "docs", "node", "git", "ai", "coverage", "tables"]
#: Groups of environments. FAB needs separate ones because its pins conflict with the test tools.
SEVERAL = {"all": list(PINS), "fab": [f"{version}-fab" for version in PINS]}
for _version in SEVERAL["all"]:
    _name = f"{_version}-fab"
    PINS[_name], PYTHONS[_name], GROUPS[_name] = PINS[_version], PYTHONS[_version], ["fab"]
#: The oldest supported release, which lacks some APIs of later 3.1 releases.
PINS["3.1.0"], PYTHONS["3.1.0"], GROUPS["3.1.0"] = ["apache-airflow==3.1.0"], PYTHONS["3.1"], ["test"]
# It has no upper bounds for these dependencies, so use the same versions as Airflow 3.1.8.
PINS["3.1.0"] += ["fastapi<0.118", "cadwyn<6", "aiosqlite<0.22", "universal-pathlib<0.3", "httpx<0.29"]
PINS["3.1.0"] += ["structlog<25.5", "pyjwt<2.11", "cryptography<51"]  # It fails with later versions.
PINS["3.1.0"] += ["pandas<3"]
SEVERAL["minimum"] = ["3.1.0"]
GROUPS[f"{NEWEST}-fab"].append("sso")
#: KubernetesExecutor and EdgeExecutor have their own environment, because they slow down Airflow's start.
_name = f"{NEWEST}-executors"
PINS[_name] = [
    *PINS[NEWEST],
    "apache-airflow-providers-cncf-kubernetes>=12",
    "apache-airflow-providers-edge3>=5",
]
PYTHONS[_name], GROUPS[_name], SEVERAL["executors"] = PYTHONS[NEWEST], ["test"], [_name]
#: The packages of Amazon MWAA's image for Airflow 3.3.1, for dev/managed.py.
PINS["3.3.1-fab"] = [
    "apache-airflow==3.3.1",
    "apache-airflow-providers-fab==3.8.0",
    "apache-airflow-providers-celery==3.23.1",
    "celery[redis]==5.6.3",
    "fastapi==0.136.3",
    "gunicorn==26.0.0",
]
PYTHONS["3.3.1-fab"] = PYTHONS["3.3"]
GROUPS["3.3.1-fab"] = ["fab"]
SEVERAL["managed"] = ["3.3.1-fab"]


def main() -> int:
    """Create the environments given on the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument(
        "versions", nargs="*", default=[NEWEST], help="3.1, 3.4, 3.4-fab, all, fab or executors"
    )
    parser.add_argument("--compile", action="store_true", help="regenerate the constraint files")
    options = parser.parse_args()
    named = list(SEVERAL) if options.compile else options.versions
    versions = [version for name in named for version in SEVERAL.get(name, [name])]
    if unknown := [version for version in versions if version not in PINS]:
        parser.error(f"unknown Airflow version {', '.join(unknown)}; choose from {', '.join(PINS)}")
    with alone():
        for version in versions:
            (compile_constraints if options.compile else make)(version)
    return 0


@contextmanager
def alone() -> Iterator[None]:
    """Hold a lock so that concurrent ``make`` commands do not modify the same environment."""
    TOOLS.mkdir(exist_ok=True)
    with (TOOLS / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print("Another process is creating environments; waiting for it to finish.", flush=True)
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def compile_constraints(version: str) -> None:
    """Resolve the constraints of an environment for all supported Python versions."""
    extras = [part for extra in EXTRAS for part in ("--extra", extra)]
    run(
        *("pip", "compile", "pyproject.toml", "-", *extras, *groups(version), "--universal", "--upgrade"),
        *without_missing(version),
        *("--python-version", "3.11", "--no-annotate", "--custom-compile-command", "make constraints"),
        *("--output-file", constraints(version).relative_to(ROOT)),
        typed="\n".join(PINS[version]),
    )
    print(f"wrote {constraints(version).relative_to(ROOT)}")


def make(version: str) -> None:
    """Create or update an environment."""
    venv = ROOT / f".venv-{version}"
    if not (venv / "bin" / "python").exists():
        print(f"Creating {venv.name} with {PINS[version][0]}", flush=True)
        run("venv", "--seed", "--clear", "--python", interpreter(version), venv)
    run(
        *("pip", "install", "--compile-bytecode", "--python", venv, "--constraint", constraints(version)),
        *("--editable", f".[{','.join(EXTRAS)}]", *groups(version), *PINS[version]),
        *without_missing(version),
    )
    # Precompile, because with PYTHONDONTWRITEBYTECODE every process would compile the package again.
    subprocess.run([venv / "bin" / "python", "-m", "compileall", "-q", "provider"], cwd=ROOT, check=True)
    (venv / "ready").touch()
    usual = ROOT / ".venv"
    if version == NEWEST and (usual.is_symlink() or not usual.exists()):
        usual.unlink(missing_ok=True)
        usual.symlink_to(venv.name)


def interpreter(version: str) -> str:
    """Return ``$PYTHON`` if the Airflow version supports it, or else a range for uv to choose from."""
    minors = PYTHONS[version]
    supported = f">=3.{minors.start},<3.{minors.stop}"
    requested = os.environ.get("PYTHON")
    if not requested:
        return supported
    minor = int(subprocess.check_output([requested, "-c", "import sys; print(sys.version_info.minor)"]))
    if minor in minors:
        return requested
    print(f"Airflow {version} cannot be tested on Python 3.{minor}; using Python {supported}.", flush=True)
    return supported


def without_missing(version: str) -> list[str | Path]:
    """Return uv options that omit ``apache-airflow`` if the index does not have the required version."""
    wanted = METAPACKAGE.get(version.partition("-")[0])
    if wanted is None or ask_uv("pip", "compile", "-", "--no-deps", typed=wanted).returncode == 0:
        return []
    nowhere = TOOLS / "without-apache-airflow.txt"
    # Use an impossible Python marker. With an impossible platform, uv would resolve to Airflow 1.
    nowhere.write_text("apache-airflow; python_full_version < '3'\n")
    return ["--override", nowhere]


def groups(version: str) -> list[str]:
    """Return the options that name the version's dependency groups."""
    return [part for group in GROUPS[version] for part in ("--group", group)]


def constraints(version: str) -> Path:
    """Return the constraint file of the version."""
    return ROOT / "constraints" / f"airflow-{version}.txt"


def run(*arguments: str | Path, typed: str = "") -> None:
    """Run uv in the project root, and exit if it fails."""
    done = ask_uv(*arguments, typed=typed)
    if done.returncode != 0:
        sys.exit(f"{done.stderr}`uv {' '.join(map(str, arguments))}` exited {done.returncode}")


def ask_uv(*arguments: str | Path, typed: str = "") -> subprocess.CompletedProcess[str]:
    """Run uv in the project's root.

    Prefer the distribution's Python, because locally compiled interpreters are often unoptimized and run the
    tests about 10% slower.
    """
    path = f"/usr/bin{os.pathsep}{os.environ['PATH']}"
    environment = {**os.environ, "PATH": path, "UV_PYTHON_PREFERENCE": "system"}
    environment.pop("VIRTUAL_ENV", None)
    command = [str(part) for part in (uv(), "--quiet", *arguments)]
    return subprocess.run(
        command, cwd=ROOT, env=environment, input=typed, text=True, check=False, capture_output=True
    )


def uv() -> Path:
    """Return the path of uv, installing it in ``.tools`` if necessary."""
    home = TOOLS / f"uv-{UV_VERSION}"
    program = home / "bin" / "uv"
    if not program.exists():
        print("Installing uv", flush=True)
        # Use --target, because Debian's Python might not include the venv module.
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--upgrade", "--target", str(home)]
        subprocess.run(
            [*pip, f"uv=={UV_VERSION}"], check=True, env={**os.environ, "PIP_ROOT_USER_ACTION": "ignore"}
        )
    return program


if __name__ == "__main__":
    sys.exit(main())
