"""Pack tasks and their manifest into a bundle: ``python -m airflow_handoff_sdk.pack TASKS -o BUNDLE``.

The extension of the bundle selects its format. ``.py`` is the source file with the manifest in a comment,
which can be read without running it. ``.pyz`` is an archive of a folder whose ``__main__.py``, ``tasks.py``
or ``main.py`` imports the tasks. Any other name produces an executable (format AFBNDL01) that consists of a
shell launcher, the source, the manifest and a trailer. For a folder whose ``tasks.py`` or ``main.py`` imports
another of its modules, the folder's files follow the launcher.

Neither has ``.env*``, version control, virtual environments, caches, earlier bundles, or credentials.
``--include`` and ``--exclude`` change that.

An executable bundle runs with ``$AIRFLOW_HANDOFF_PYTHON`` (default: ``python3``), which must be able to
import the SDK. Coordinators do not forward that variable or ``PYTHONPATH``, so set both in ``env``.
"""

from __future__ import annotations

import ast
import os
import shutil
import sys
import tempfile
import traceback
from hashlib import sha256
from pathlib import Path
from typing import Callable
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

from airflow_handoff_sdk import contents, project
from airflow_handoff_sdk.entry import find_mentioned_files, imports_own_modules
from airflow_handoff_sdk.loading import FILES_PREFIX, FILES_VERSION, MAGIC, load, load_project, read_file
from airflow_handoff_sdk.project import ARCHIVE_MANIFEST, Patterns, Selection
from airflow_handoff_sdk.unpacking import CHUNK_BYTES, extract_archive

#: The oldest schema with task arguments and native Dags. Airflow's coordinator uses only the one that a
#: bundle declares, and Airflow 3.4.0 would refuse a later one.
_DECLARED_SCHEMA = "2026-10-30"
_LAUNCHER = b"""#!/bin/sh
exec "${AIRFLOW_HANDOFF_PYTHON:-python3}" -m airflow_handoff_sdk.run "$0" "$@"
exit 127
"""
_MAX_EXECUTABLE_GIB = 4
#: Beyond this size, ``zipfile`` writes ZIP64, from which Python before 3.13 cannot import.
_MAX_ARCHIVE_GIB = 2


class PackError(Exception):
    """Raised with the reason why nothing was packed."""


def render_manifest(source: str) -> str:
    """Return the YAML manifest of the tasks that are registered in this process.

    :param source: the display name of the source.
    """
    import json

    from airflow_handoff_sdk import __version__
    from airflow_handoff_sdk.requests import SCHEMA_VERSION
    from airflow_handoff_sdk.tasks import DAGS, group_tasks_by_dag

    lines = [
        'airflow_bundle_metadata_version: "1.0"',
        "sdk:",
        "  language: python",
        f'  version: "{__version__}"',
        f'  supervisor_schema_version: "{_DECLARED_SCHEMA}"',
        f'  newest_schema_version: "{SCHEMA_VERSION}"',
        f"source: {json.dumps(source)}",
        *([f"entrypoint_path: {json.dumps(source)}"] if DAGS else []),
        *(["approvals: true"] if any(dag.approvals for dag in DAGS.values()) else []),
        "dags:" if group_tasks_by_dag() else "dags: {}",
    ]
    for dag_id, tasks in group_tasks_by_dag().items():
        lines += [f"  {json.dumps(dag_id)}:", "    tasks:"]
        lines += [f"      - {json.dumps(task_id)}" for task_id in tasks]
    return "\n".join(lines) + "\n"


def pack_executable(source: bytes, metadata: str, files: bytes = b"") -> bytes:
    """Return the bytes of an executable bundle; the digests of its parts are recorded in it.

    :param files: the header line and the archive of a project with several modules.
    """
    program = _LAUNCHER + files
    return program + _build_tail(source, metadata, sha256(program).digest())


def _build_tail(source: bytes, metadata: str, program_digest: bytes) -> bytes:
    """Return what follows the program in an executable bundle."""
    digest = sha256(source).hexdigest()
    body = f'{metadata}source_sha256: "{digest}"\n'.encode()
    for line in metadata.splitlines():
        if line.startswith("entrypoint_path: "):
            region = f'offset: 0, length: {len(source)}, sha256: "{digest}"'
            body += f"sources:\n  - {{path: {line[17:]}, {region}}}\n".encode()
    body += b"# manifest-sha256: " + sha256(body).hexdigest().encode() + b"\n"
    sizes = b"".join(size.to_bytes(4, "little") for size in (len(source), len(body), 1))
    return source + body + sizes + program_digest + bytes(12) + MAGIC


def pack_script(source: bytes, metadata: str) -> bytes:
    """Insert the manifest into a source file as a comment, after any shebang and coding line."""
    from base64 import b64encode

    # A byte order mark is only allowed in front, and UTF-8 is the default without it.
    lines = source[3:].splitlines(True) if source.startswith(b"\xef\xbb\xbf") else source.splitlines(True)
    position = 0
    while position < min(2, len(lines)) and (
        lines[position].startswith(b"#!")
        or (lines[position].lstrip().startswith(b"#") and b"coding" in lines[position])
    ):
        position += 1
    comment = b"# airflowMetadata=" + b64encode(metadata.encode()) + b"\n"
    retained = [line for line in lines if not line.startswith(b"# airflowMetadata=")]
    return b"".join([*retained[:position], comment, *retained[position:]])


def _write_archive(out: Path, folder: Path, files: list[str], generated: dict[str, str]) -> None:
    """Write a reproducible zip archive of files, and of the texts that are *generated* by name."""
    with ZipFile(out, "w") as packed:
        for name, text in generated.items():
            packed.writestr(_describe_member(name, 0o644), text)
        # Python imports a package without __init__.py only if the archive lists its folder.
        folders = {f"{parent}/" for file in files for parent in Path(file).parents}
        for name in sorted(folders - {"./"}):
            packed.writestr(_describe_member(name, 0o40755), b"")
        for name in sorted(set(files) - set(generated)):
            found = (folder / name).stat()
            member = _describe_member(name, 0o755 if found.st_mode & 0o100 else 0o644)
            member.file_size = found.st_size  # It decides whether the member needs ZIP64.
            with (folder / name).open("rb") as file, packed.open(member, "w") as packed_file:
                shutil.copyfileobj(file, packed_file)


def _describe_member(name: str, mode: int) -> ZipInfo:
    member = ZipInfo(name)
    member.compress_type = ZIP_DEFLATED
    member.external_attr = mode << 16
    return member


def _check_project_files(selection: Selection) -> None:
    """Report the omitted files, and fail if a hidden or ignored one is neither included nor excluded."""
    _report(*contents.describe_project_bundle(selection))
    if problem := contents.describe_undecided_files(selection):
        raise PackError(problem)


def _pack_folder_as_archive(folder: Path, entry: str, selection: Selection, scratch: Path) -> Path:
    _check_project_files(selection)
    _check_size(folder, selection.files, _MAX_ARCHIVE_GIB)
    generated = {} if entry == "__main__.py" else {"__main__.py": f"import {Path(entry).stem}\n"}
    bundle = scratch / f"{folder.resolve().name}.pyz"
    _write_archive(bundle, folder, [name for name in selection.files if name != ARCHIVE_MANIFEST], generated)
    _import_tasks(lambda: load(str(bundle), may_be_replaced=False), bundle, folder / entry)
    with ZipFile(bundle, "a") as packed:
        packed.writestr(_describe_member(ARCHIVE_MANIFEST, 0o644), render_manifest(folder.resolve().name))
    return bundle


def _pack_folder_as_executable(folder: Path, entry: str, selection: Selection, scratch: Path) -> Path:
    """Import a copy of what the bundle will have, as a worker does, and pack it."""
    source = (folder / entry).read_bytes()
    tree = ast.parse(source, str(folder / entry))
    if imports_own_modules(tree, entry, selection.files):
        _check_project_files(selection)
        return _pack_files_as_executable(folder, entry, selection.files, scratch)
    mentioned = find_mentioned_files(tree, selection.files)
    _report(*contents.describe_module_bundle(selection, entry, mentioned))
    if selection.included:
        return _pack_files_as_executable(folder, entry, [entry, *selection.included], scratch)
    _import_tasks(lambda: load(shutil.copy(str(folder / entry), str(scratch))), scratch, folder / entry)
    bundle = scratch / "bundle"
    bundle.write_bytes(pack_executable(source, render_manifest(entry)))
    return bundle


def _pack_files_as_executable(folder: Path, entry: str, files: list[str], scratch: Path) -> Path:
    _check_size(folder, files, _MAX_EXECUTABLE_GIB)
    archive = scratch / "files.zip"
    _write_archive(archive, folder, files, {})
    copy = scratch / "files"
    extract_archive(str(archive), str(copy))
    _import_tasks(lambda: load_project(str(copy), entry), copy, folder / entry)
    header = f"{FILES_VERSION} {entry} {archive.stat().st_size} {_hash_file(archive).hex()}\n"
    bundle = scratch / "bundle"
    with bundle.open("wb") as out, archive.open("rb") as packed:
        out.write(_LAUNCHER + FILES_PREFIX + header.encode())
        shutil.copyfileobj(packed, out)
        out.flush()
        out.write(_build_tail((copy / entry).read_bytes(), render_manifest(entry), _hash_file(bundle)))
    return bundle


def _hash_file(path: Path) -> bytes:
    digest = sha256()
    with path.open("rb") as file:
        while chunk := file.read(CHUNK_BYTES):
            digest.update(chunk)
    return digest.digest()


def _check_size(folder: Path, files: list[str], limit_gib: int) -> None:
    sizes = {name: (folder / name).stat().st_size for name in files}
    total = sum(sizes.values())
    if total >= limit_gib * 2**30:
        raise PackError(
            f"the files of this bundle must total less than {limit_gib} GiB, got {total:,} bytes; leave some "
            f"out with --exclude. The largest are {contents.describe_largest_folders(sizes)}"
        )


def _pack_file(file: Path, output: Path) -> bytes:
    _import_tasks(lambda: load(str(file)), Path(os.path.abspath(file.parent)), file)
    pack = pack_script if output.suffix == ".py" else pack_executable
    return pack(read_file(str(file)), render_manifest(file.name))


def _find_entry(folder: Path, names: tuple[str, ...]) -> str:
    for name in names:
        if (folder / name).is_file():
            return name
    raise PackError(f"{folder} has none of {', '.join(names)}; add one that imports the tasks")


def _import_tasks(load_entry: Callable[[], object], root: Path, entry: Path) -> None:
    """Register the tasks.

    :param root: where the project's files are imported from, which stands for the folder of *entry*.
    :raises PackError: if the import fails, or registers no task.
    """
    from airflow_handoff_sdk.tasks import REGISTRY

    try:
        load_entry()
    except (Exception, SystemExit) as error:
        raise PackError(_describe_import_error(error, root, entry)) from error
    if not REGISTRY:
        raise PackError(
            f"{entry} registers no task: decorate a function with @task(dag_id, task_id), or call the @dag "
            "function"
        )


def _describe_import_error(error: BaseException, root: Path, entry: Path) -> str:
    """Return the exception, and the last line of the project that led to it."""
    places = [(frame.filename, frame.lineno) for frame in traceback.extract_tb(error.__traceback__)]
    if isinstance(error, SyntaxError):
        places.append((error.filename or "", error.lineno))
    location = str(entry)
    for file, line in places:
        if root in Path(file).parents:
            location = f"{entry.parent / Path(file).relative_to(root)}:{line}"
    message = f"{location}: {type(error).__name__}: {error.msg if isinstance(error, SyntaxError) else error}"
    if isinstance(error, ModuleNotFoundError):
        message += (
            f"; it must be in the project, or be installed for {sys.executable}. "
            "For `handoff bundle build`, AIRFLOW_HANDOFF_PYTHON selects another interpreter"
        )
    return message


def _report(*lines: str) -> None:
    sys.stderr.writelines(f"{line}\n" for line in lines)


def _copy_atomically(bundle: Path, output: Path) -> None:
    if output.exists() and not output.is_file():  # Such as /dev/stdout.
        with bundle.open("rb") as file, output.open("wb") as out:
            shutil.copyfileobj(file, out)
        return
    target = output.resolve()
    target.parent.mkdir(parents=True, exist_ok=True)
    temporary = target.with_name(f".{target.name}.{os.getpid()}")
    try:
        shutil.copyfile(bundle, temporary)
        if output.suffix not in (".py", ".pyz"):
            temporary.chmod(0o755)
        elif target.exists():
            shutil.copymode(target, temporary)
        temporary.replace(target)
    finally:
        temporary.unlink(missing_ok=True)


def _pack_tasks(tasks: Path, output: Path, patterns: Patterns, scratch: Path) -> Path:
    """Return a bundle in *scratch* that has the format of *output*."""
    if not tasks.is_dir():
        bundle = scratch / "bundle"
        bundle.write_bytes(_pack_file(tasks, output))
        return bundle
    is_archive = output.suffix == ".pyz"
    entry = _find_entry(tasks, ("__main__.py", *project.ENTRY_FILES) if is_archive else project.ENTRY_FILES)
    if project.matches_patterns(entry, patterns.exclude) and entry not in patterns.include:
        raise PackError(f"--exclude matches {entry}, which registers the tasks; add --include {entry}")
    selection = project.select_files(tasks, output, patterns)
    _report(*contents.describe_unused_patterns(selection, patterns))
    pack = _pack_folder_as_archive if is_archive else _pack_folder_as_executable
    return pack(tasks, entry, selection, scratch)


def _normalize_patterns(values: list[str]) -> tuple[str, ...]:
    return tuple(os.path.normpath(value) for value in values if value)


def main(argv: list[str] | None = None) -> int:
    """Pack one file or folder."""
    import argparse

    from airflow_handoff_sdk.tasks import DAGS, REGISTRY

    parser = argparse.ArgumentParser(
        prog="python -m airflow_handoff_sdk.pack",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("tasks", type=Path, help="the Python file that registers the tasks, or its folder")
    parser.add_argument("-o", "--output", type=Path, required=True, help="where to write the bundle")
    for option, action in (("--include", "also pack"), ("--exclude", "leave out")):
        text = f"{action} the paths in the folder that match this fnmatch pattern; can be repeated"
        parser.add_argument(option, action="append", default=[], metavar="PATTERN", help=text)
    options = parser.parse_args(argv)
    patterns = Patterns(_normalize_patterns(options.include), _normalize_patterns(options.exclude))
    # The program may change the working directory when it is imported.
    tasks, output = Path(os.path.abspath(options.tasks)), Path(os.path.abspath(options.output))
    if not tasks.exists():
        parser.error(f"{options.tasks} does not exist")
    if output.suffix == (".py" if tasks.is_dir() else ".pyz"):
        parser.error("a .py requires a file, and a .pyz requires a folder")
    if any(patterns) and not tasks.is_dir():
        parser.error("--include and --exclude require a folder")
    try:
        with tempfile.TemporaryDirectory() as scratch:
            bundle = _pack_tasks(tasks, output, patterns, Path(scratch))
            size = bundle.stat().st_size
            _copy_atomically(bundle, output)
    except SyntaxError as error:
        _report(f"{error.filename}:{error.lineno}: {type(error).__name__}: {error.msg}")
        return 1
    except (PackError, OSError, ValueError) as error:
        _report(str(error))
        return 1
    if DAGS and output.suffix:
        _report(f"warning: Airflow ignores Dags in {options.output}, because it has an extension")
    sys.stdout.write(f"{options.output}: {size} bytes, {len(REGISTRY)} tasks\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
