"""Build the release artifacts in ``dist/`` and test them.

    python scripts/release.py --go-module PATH

The artifacts are wheels and source distributions of the provider and the Python SDK, the Rust crate, and the
Go module. The provider is installed outside the checkout with the oldest and latest Airflow, and runs example
Dags. Each SDK builds and runs its starter project. Nothing is published. An untagged commit produces a
development version.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
from datetime import UTC, datetime
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from scripts import environment
from scripts.airflow_releases import get_resolver_options
from scripts.installer import ROOT, find_python, find_uv, run_uv
from scripts.package_page import prepare_package
from scripts.version import git

from airflow_handoff._scaffold.starter import write_starter

DIST = ROOT / "dist"
PACKAGE_FOLDERS = (".", "sdks/python")
#: The module path of the Go SDK when it is copied into a project.
GO_NAME = "airflowhandoff"
#: The default module path. A module built with it is tested and then discarded.
GO_EXAMPLE = "git.example.org/data/handoff"
#: One example with an approval and one with an SDK program.
DAGS = ("expense_approval.py", "prices_runtime.py")


def report(text: str) -> None:
    """Print a progress message."""
    print(text, flush=True)


def run(*command: str | Path, folder: Path = ROOT, **more: str) -> None:
    """Run a command, and exit if it fails."""
    done = subprocess.run(
        [str(part) for part in command], cwd=folder, env={**os.environ, **more}, check=False
    )
    if done.returncode:
        sys.exit(f"`{' '.join(map(str, command))}` exited {done.returncode}")


def build_distributions(repository_url: str | None) -> None:
    """Build the Python packages. With a URL, build the last commit, and link their pages to it."""
    with tempfile.TemporaryDirectory(prefix="handoff-checkout-") as name:
        checkout = ROOT
        if repository_url:
            checkout = Path(name)
            run("git", "clone", "--quiet", ROOT, checkout)
            revision = git(checkout, "rev-parse", "HEAD").strip()
            for folder in PACKAGE_FOLDERS:
                prepare_package(checkout, folder, repository_url.rstrip("/"), revision)
        for folder in PACKAGE_FOLDERS:
            run(find_uv(), "build", "--quiet", "--out-dir", DIST, checkout / folder)


def build(repository_url: str | None) -> list[Path]:
    """Build the packages, and return the paths of the Python distributions."""
    shutil.rmtree(DIST, ignore_errors=True)
    build_distributions(repository_url)
    crate = Path(tempfile.mkdtemp(prefix="handoff-crate-"))
    run("cargo", "package", "--quiet", folder=ROOT / "sdks" / "rust", CARGO_TARGET_DIR=str(crate))
    for packed in (crate / "package").glob("*.crate"):
        shutil.copy(packed, DIST)
    shutil.rmtree(crate)
    return sorted(path for path in DIST.iterdir() if path.suffix in (".whl", ".gz"))


def build_go(module: str, target: Path) -> str:
    """Write the Go SDK as a GOPROXY directory tree, and return its version.

    The module path is substituted in ``go.mod`` and in all imports.
    """
    sources = ROOT / "sdks" / "go"
    version = "v" + re.findall(r'^const Version = "(.+)"', (sources / "version.go").read_text(), re.M)[0]
    named = re.compile(rf'(?<=^module ){GO_NAME}|(?<="){GO_NAME}(?=["/])', re.M)
    # The proxy protocol escapes each uppercase letter as "!" and its lowercase form.
    folder = target / re.sub("[A-Z]", lambda found: f"!{found[0].lower()}", module) / "@v"
    folder.mkdir(parents=True)
    (folder / "list").write_text(f"{version}\n")
    now = datetime.now(tz=UTC).isoformat(timespec="seconds")
    (folder / f"{version}.info").write_text(json.dumps({"Version": version, "Time": now}))
    (folder / f"{version}.mod").write_text(named.sub(module, (sources / "go.mod").read_text()))
    with zipfile.ZipFile(folder / f"{version}.zip", "w", zipfile.ZIP_DEFLATED) as packed:
        packed.write(ROOT / "LICENSE", f"{module}@{version}/LICENSE")
        for path in sorted([*sources.rglob("*.go"), sources / "go.mod", sources / "go.sum"]):
            name = f"{module}@{version}/{path.relative_to(sources)}"
            packed.writestr(name, named.sub(module, path.read_text()))
    return version


def check(built: list[Path]) -> None:
    """Check the distributions with twine and check-wheel-contents."""
    tool = (find_uv(), "tool", "run", "--quiet")
    run(*tool, "twine", "check", "--strict", *built)
    # W009 is for the second top-level module, which Airflow imports. test_wheel.py checks the exact list.
    run(*tool, "check-wheel-contents", "--ignore=W009", *(path for path in built if path.suffix == ".whl"))


def try_out(package: Path, version: str) -> None:
    """Install a package and Airflow in a new environment, and run the example Dags."""
    with tempfile.TemporaryDirectory(prefix="handoff-release-") as name:
        home = Path(name)
        target = environment.ENVIRONMENTS[version]
        run_uv("venv", "--python", find_python(target.python_version), home / "env")
        run_uv(
            "pip",
            "install",
            "--python",
            home / "env",
            f"{package}[airflow,testing]",
            "--constraint",
            environment.get_constraints_path(version),
            *target.requirements,
            *get_resolver_options(target.airflow),
        )
        shutil.copytree(ROOT / "example_dags", home / "dags")
        (home / "answers.yaml").write_text("- {task: manager_approval, choose: Approve}\n")
        for dag, answers in zip(DAGS, (["--answers", "answers.yaml"], []), strict=True):
            command = (home / "env" / "bin" / "handoff", "test", f"dags/{dag}", "--quiet", *answers)
            run(*command, folder=home, AIRFLOW_HOME=str(home / "airflow"))


def try_sdks(go_module: str, go_tree: Path) -> None:
    """Build and run each starter project with the SDK from ``dist``."""
    handoff = Path(sys.executable).with_name("handoff")
    with tempfile.TemporaryDirectory(prefix="handoff-release-") as name:
        home = Path(name)

        def double(folder: Path, *program: str | Path) -> None:
            values = ("--task", "numbers.double", "--xcom", "values=[1, 2, 3]")
            run(handoff, "run", *values, "--", *program, folder=folder)

        run_uv("venv", "--python", sys.executable, home / "env")
        (wheel,) = DIST.glob("airflow_handoff_sdk-*.whl")
        run_uv("pip", "install", "--python", home / "env", wheel)
        write_starter("python", home / "python" / "numbers")
        python = (home / "env" / "bin" / "python", "-m", "airflow_handoff_sdk.run", "tasks.py")
        double(home / "python" / "numbers", *python)

        (crate,) = DIST.glob("*.crate")
        run("tar", "-xzf", crate, folder=home)
        rust = home / "rust" / "numbers"
        write_starter("rust", rust, sdk=str(home / crate.stem))
        run("cargo", "build", "--quiet", folder=rust, CARGO_TARGET_DIR=str(rust / "target"))
        double(rust, "target/debug/numbers")

        go = home / "go" / "numbers"
        write_starter("go", go)
        shutil.rmtree(go / "sdk")
        (go / "go.mod").write_text("module tasks/numbers\n\ngo 1.27\n")
        for source in go.glob("*.go"):
            source.write_text(source.read_text().replace(f'"{GO_NAME}"', f'"{go_module}"'))
        proxy = subprocess.check_output(["go", "env", "GOPROXY"], text=True).strip()
        fetched = {
            "GOPROXY": f"{go_tree.as_uri()},{proxy}",  # the second one serves the SDK's dependencies
            "GONOSUMDB": go_module,
            "GOMODCACHE": str(home / "modules"),
            "GOFLAGS": "-modcacherw",
        }
        version = next(go_tree.rglob("list")).read_text().strip()
        run("go", "mod", "edit", f"-require={go_module}@{version}", folder=go)
        run("go", "mod", "tidy", folder=go, **fetched)
        run("go", "build", "-o", "numbers", ".", folder=go, **fetched)
        double(go, "./numbers")


def main() -> int:
    """Build and test the release."""
    parser = argparse.ArgumentParser(description="Build and test the release artifacts.")
    parser.add_argument("--go-module", metavar="PATH", help="the import path of the published Go module")
    parser.add_argument(
        "--repository-url",
        metavar="URL",
        default=os.environ.get("REPOSITORY_URL"),
        help="where the package pages link to (default: $REPOSITORY_URL)",
    )
    options = parser.parse_args()
    go_module = options.go_module
    report("building")
    built = build(options.repository_url)
    check(built)
    with tempfile.TemporaryDirectory(prefix="handoff-go-") as name:
        go_tree = DIST / "go" if go_module else Path(name)
        build_go(go_module or GO_EXAMPLE, go_tree)
        report("testing the starter project of each SDK")
        try_sdks(go_module or GO_EXAMPLE, go_tree)
    provider_files = [path for path in built if path.name.startswith("airflow_provider_handoff")]
    for version in (environment.OLDEST, environment.NEWEST):
        for package in provider_files:
            report(f"testing {package.name} with Airflow {version}")
            try_out(package, version)
    report("ready to publish:\n" + "\n".join(f"  dist/{path.name}" for path in sorted(DIST.glob("[!.]*"))))
    return 0


if __name__ == "__main__":
    sys.exit(main())
