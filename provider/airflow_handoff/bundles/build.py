"""Build, describe and pack a project, for ``handoff bundle build``."""

from __future__ import annotations

import contextlib
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from airflow_handoff._platforms import get_host_platform, read_program_platform
from airflow_handoff.bundles import interpreters, toolchains
from airflow_handoff.bundles.metadata import (
    BundleMetadata,
    InvalidBundle,
    VerifiedBundle,
    parse_manifest,
    rejected,
)
from airflow_handoff.bundles.readers import pack_executable, read_any, read_executable
from airflow_handoff.exceptions import BundleError

Compiler = Callable[[Path, str | None, Path], Path]
ProgressReporter = Callable[[str], None]

#: The compiler and the main source file, by the file that identifies the language.
_COMPILERS: dict[str, tuple[Compiler, str]] = {
    "go.mod": (toolchains.compile_go, "main.go"),
    "Cargo.toml": (toolchains.compile_rust, "src/main.rs"),
}
_PYTHON_SOURCES = ("tasks.py", "main.py")
_MANIFEST_TIMEOUT_SECONDS = 60


def build_bundle(
    project: Path, platform: str | None, output: Path | None, report_progress: ProgressReporter
) -> VerifiedBundle:
    """
    Build a project and replace its bundle atomically.

    :param platform: The platform of the workers. Defaults to what the toolchain builds for.
    :param output: The bundle, or its existing directory. The default is the project's ``dags`` directory for
        a native Dag, and otherwise its ``bundles`` directory.
    :raises BundleError: If a step fails. An earlier bundle is then unchanged.
    """
    project_file = _find_project_file(project)
    python = interpreters.select_build_interpreter()
    with tempfile.TemporaryDirectory(prefix="handoff-build-") as scratch:
        if project_file.name in _COMPILERS:
            compiler, source_name = _COMPILERS[project_file.name]
            source = project / source_name
            program, metadata = _compile_project(project, compiler, platform, Path(scratch), report_progress)
        else:
            source = project_file
            program = toolchains.pack_python(project, python, Path(scratch))
            metadata = read_any(program).metadata
        target = _choose_target(project, program, metadata, output)
        metadata = metadata.model_copy(update={"source": metadata.source or source.name})
        bundle = pack_executable(program, target, metadata, source.read_bytes() if source.is_file() else b"")
    if project_file.name in _PYTHON_SOURCES:
        interpreters.remember_interpreter(target, python)
    return bundle


def find_conflicting_bundles(bundle: VerifiedBundle) -> list[Path]:
    """Return the other bundles in the same directory that contain one of its Dags."""
    neighbors = [
        path for path in bundle.path.parent.iterdir() if path.is_file() and not path.samefile(bundle.path)
    ]
    conflicts = []
    for path in sorted(neighbors):
        with contextlib.suppress(BundleError):
            other = read_executable(path)
            if other is not None and other.metadata.dags.keys() & bundle.metadata.dags.keys():
                conflicts.append(path)
    return conflicts


def _find_project_file(project: Path) -> Path:
    names = (*_COMPILERS, *_PYTHON_SOURCES)
    for name in names:
        if (project / name).is_file():
            return project / name
    raise rejected(
        project.resolve(),
        f"not a project, because it has none of {', '.join(names)}; create one with `handoff init`, or pack "
        "another program with `handoff bundle pack`",
    )


def _compile_project(
    project: Path, compiler: Compiler, platform: str | None, scratch: Path, report_progress: ProgressReporter
) -> tuple[Path, BundleMetadata]:
    report_progress(f"Building {project.resolve().name}" + (f" for {platform}" if platform else ""))
    program = compiler(project, platform, Path(tempfile.mkdtemp(dir=scratch)))
    host_platform = get_host_platform()
    local_program = program
    if read_program_platform(program) != host_platform:
        report_progress(f"Building it for this machine ({host_platform}), to read its manifest")
        local_program = compiler(project, host_platform, Path(tempfile.mkdtemp(dir=scratch)))
    return program, _read_manifest(project, local_program)


def _read_manifest(project: Path, program: Path) -> BundleMetadata:
    try:
        process = subprocess.run(  # noqa: S603  # The user's own program.
            [program, "--airflow-metadata"],
            cwd=project,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            timeout=_MANIFEST_TIMEOUT_SECONDS,
            check=True,
        )
        return parse_manifest(process.stdout)
    except subprocess.CalledProcessError as error:
        problem = f"exited with code {error.returncode}"
    except subprocess.TimeoutExpired:
        problem = f"did not finish within {_MANIFEST_TIMEOUT_SECONDS} seconds"
    except OSError as error:
        problem = f"cannot be run: {error.strerror}"
    except InvalidBundle as error:
        problem = f"must print the SDK's manifest and nothing else: {error}"
    raise rejected(project, f"no bundle was changed, because `{program.name} --airflow-metadata` {problem}")


def _choose_target(project: Path, program: Path, metadata: BundleMetadata, output: Path | None) -> Path:
    name = program.name.replace(".", "_")  # Airflow ignores a native Dag with an extension.
    if output is None:
        target = project / ("dags" if metadata.defines_dags else "bundles") / name
    elif output.is_dir():
        target = output / name
    else:
        target = output
    if target.exists() and not _is_build_result(target):
        raise rejected(target, "exists and is not a bundle; remove it, or specify a different output")
    return target


def _is_build_result(path: Path) -> bool:
    try:
        return read_program_platform(path) is not None or read_executable(path) is not None
    except BundleError:  # A damaged bundle can be replaced.
        return path.is_file()
