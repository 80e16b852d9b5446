"""Build, describe and pack a project, for ``handoff bundle build``."""

from __future__ import annotations

import contextlib
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from airflow_handoff._utils.platforms import get_host_platform, read_program_platform
from airflow_handoff.bundles import NATIVE_DAG_SCHEMA, go, interpreters, rust, sdk_copies, toolchains
from airflow_handoff.bundles.metadata import (
    BundleMetadata,
    InvalidBundle,
    VerifiedBundle,
    parse_manifest,
    rejected,
)
from airflow_handoff.bundles.readers import pack_executable, read_any, read_executable
from airflow_handoff.bundles.toolchains import Program, ProgressReporter
from airflow_handoff.exceptions import BundleError

#: The function that finds a program, by its language.
_FINDERS: dict[str, Callable[[Path, str | None, str | None], Program]] = {
    "go": go.find_program,
    "rust": rust.find_program,
}
#: The files that identify the language of a directory, in the order of precedence.
_LANGUAGES = {
    "go.mod": "go",
    "Cargo.toml": "rust",
    "tasks.py": "python",
    "main.py": "python",
    "go.work": "go",
    "*.go": "go",
}
_MANIFEST_TIMEOUT_SECONDS = 60


def build_bundle(
    project: Path,
    platform: str | None,
    output: Path | None,
    report_progress: ProgressReporter,
    program_name: str | None = None,
    *,
    include: Sequence[str] = (),
    exclude: Sequence[str] = (),
    schema: str = NATIVE_DAG_SCHEMA,
) -> VerifiedBundle:
    """
    Build a project and replace its bundle atomically.

    :param platform: The platform of the workers. Defaults to what the toolchain builds for.
    :param output: The bundle, or its existing directory. The default is the project's ``dags`` directory for
        a native Dag, and otherwise its ``bundles`` directory.
    :param program_name: Selects one of the programs of a Go or Rust project.
    :param include: Patterns for additional files of a Python project.
    :param exclude: Patterns for the files to leave out of it.
    :param schema: The supervisor schema to declare, which is the only one that Airflow's coordinator uses.
    :raises BundleError: If a step fails. An earlier bundle is then unchanged.
    """
    language, project_file = _identify_language(project)
    with tempfile.TemporaryDirectory(prefix="handoff-build-") as scratch:
        if language == "python":
            if program_name is not None:
                raise rejected(project, "a Python project is one program; give another its own directory")
            python = interpreters.select_build_interpreter()
            options = [f"--include={pattern}" for pattern in include]
            options += [f"--exclude={pattern}" for pattern in exclude]
            packed = toolchains.pack_python(project, python, Path(scratch), options)
            metadata = _declare_schema(project, read_any(packed).metadata, schema)
            bundle = _write_bundle(project, packed, metadata, project_file, output)
            interpreters.remember_interpreter(bundle.path, python)
            return bundle
        if include or exclude:
            raise rejected(project, "--include and --exclude apply only to Python projects")
        with _explain_sdk_conflict(language, project):
            program = _FINDERS[language](project, program_name, platform)
            executable, metadata = _compile_program(program, platform, Path(scratch), report_progress)
        metadata = _declare_schema(project, metadata, schema)
        bundle = _write_bundle(program.project, executable, metadata, program.source, output)
    if metadata.sdk.language == language and (
        advice := sdk_copies.describe_outdated_copy(language, metadata.sdk.version or "", program)
    ):
        report_progress(advice)
    return bundle


@contextlib.contextmanager
def _explain_sdk_conflict(language: str, project: Path) -> Iterator[None]:
    try:
        yield
    except BundleError as error:
        if "exited with code" in error.reason and (advice := sdk_copies.describe_conflict(language, project)):
            raise rejected(project, f"{error.reason}. {advice}") from error
        raise


def _declare_schema(project: Path, metadata: BundleMetadata, schema: str) -> BundleMetadata:
    """Return the manifest with a schema, if its SDK supports several and that is one of them."""
    if metadata.defines_dags and schema < NATIVE_DAG_SCHEMA:
        raise rejected(project, f"a native Dag requires Airflow 3.4, so it cannot declare schema {schema}")
    if (metadata.sdk.newest_schema_version or "") < schema:
        return metadata
    sdk = metadata.sdk.model_copy(update={"supervisor_schema_version": schema})
    return metadata.model_copy(update={"sdk": sdk})


def _write_bundle(
    project: Path, program: Path, metadata: BundleMetadata, source: Path, output: Path | None
) -> VerifiedBundle:
    target = _choose_target(project, program, metadata, output)
    metadata = metadata.model_copy(update={"source": metadata.source or source.name})
    return pack_executable(program, target, metadata, source.read_bytes() if source.is_file() else b"")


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


def _identify_language(project: Path) -> tuple[str, Path]:
    """Return the language of a directory, and the file that reveals it."""
    for pattern, language in _LANGUAGES.items():
        if file := next(filter(Path.is_file, project.glob(pattern)), None):
            return language, file
    raise rejected(
        project.resolve(),
        f"not a project, because it has none of {', '.join(_LANGUAGES)}; create one with `handoff init`, or "
        "pack another program with `handoff bundle pack`",
    )


def _compile_program(
    program: Program, platform: str | None, scratch: Path, report_progress: ProgressReporter
) -> tuple[Path, BundleMetadata]:
    report_progress(f"Building {program.name}" + (f" for {platform}" if platform else ""))
    executable = program.compile(platform, Path(tempfile.mkdtemp(dir=scratch)), report_progress)
    host_platform = get_host_platform()
    local_executable = executable
    if read_program_platform(executable) != host_platform:
        report_progress(f"Building it for this machine ({host_platform}), to read its manifest")
        local_executable = program.compile_for_host(Path(tempfile.mkdtemp(dir=scratch)))
    return executable, _read_manifest(program.project, local_executable)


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
