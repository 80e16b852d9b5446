"""Loads tasks from a file, a bundle or a module."""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import ModuleType
    from typing import Any, BinaryIO

MAGIC = b"AFBNDL01"
TRAILER_SIZE = 64
#: The line after the launcher of a bundle with several files. It continues with the version of this format,
#: the entry file, and the length and the SHA-256 of the zip archive that follows.
FILES_PREFIX = b"# airflow-handoff-files "
FILES_VERSION = "1"
_LAUNCHER_LINES = 3
#: Tells child processes the module name and the path of a program that ``import`` would not find.
PROGRAM_VARIABLE = "_AIRFLOW_HANDOFF_PROGRAM"


def load(target: str, *, may_be_replaced: bool = True) -> Any:
    """Import the tasks of a file, a bundle or a module, and return the module.

    :param may_be_replaced: whether a deployment can overwrite the file while this process runs.
    """
    if not os.path.exists(target):
        import importlib

        sys.path.insert(0, os.getcwd())
        return importlib.import_module(target)
    path = os.path.abspath(target)
    name = os.path.splitext(os.path.basename(path))[0].replace("-", "_").replace(".", "_")
    if is_in_standard_library(name):  # A program such as numbers.py must not hide that module.
        name += "_tasks"
        sys.path.append(os.path.dirname(path))
    else:
        sys.path.insert(0, os.path.dirname(path))
    if may_be_replaced and path.endswith(".pyz") and os.path.isfile(path):
        _keep_archive_in_memory(path)
    if not path.endswith(".py"):
        return load_bundle(path, name)
    os.environ[PROGRAM_VARIABLE] = f"{name}/{path}"
    return _import_file(path, name)


def load_project(folder: str, entry: str) -> ModuleType:
    """Import the entry file of a project, under the name by which its other modules import it."""
    sources = os.path.join(folder, "src")
    if os.path.isdir(sources):
        position = _find_end_of_standard_library() if _hides_standard_library(sources) else 0
        sys.path.insert(position, sources)
    sys.path.insert(0, folder)
    return _import_file(os.path.join(folder, entry), os.path.splitext(entry)[0])


def _hides_standard_library(sources: str) -> bool:
    """Return whether ``src/`` has a module such as ``email`` that the project means as ``src.email``.

    A project that never imports ``src`` can only mean it to replace the module of the standard library.
    """
    if not any(is_in_standard_library(os.path.splitext(name)[0]) for name in os.listdir(sources)):
        return False
    import re
    from pathlib import Path

    modules = filter(Path.is_file, Path(sources).parent.rglob("*.py"))
    import_of_sources = re.compile(rb"""(^[ \t]*(from|import) +|import_module\(f?["'])src\b""", re.MULTILINE)
    return any(import_of_sources.search(module.read_bytes()) for module in modules)


def _find_end_of_standard_library() -> int:
    """Return the position in ``sys.path`` between the standard library and the installed packages."""
    library = os.path.dirname(os.__file__)
    ends = [end for end, path in enumerate(sys.path, 1) if path == library or path.endswith("lib-dynload")]
    return max(ends, default=len(sys.path))


def _import_file(path: str, name: str) -> ModuleType:
    from importlib.util import module_from_spec, spec_from_file_location

    spec = spec_from_file_location(name, path)
    if spec is None or spec.loader is None:
        raise ImportError(f"{path} cannot be loaded as Python")
    module = module_from_spec(spec)
    sys.modules[name] = module
    spec.loader.exec_module(module)
    return module


def is_in_standard_library(name: str) -> bool:
    """Return whether the standard library has a module of this name."""
    path = os.path.join(os.path.dirname(os.__file__), name)
    module_names = getattr(sys, "stdlib_module_names", sys.builtin_module_names)  # Python 3.10 and later
    return (
        name in module_names
        or os.path.isfile(f"{path}.py")
        or os.path.isfile(os.path.join(path, "__init__.py"))
    )


def extract_source(data: bytes) -> bytes:
    """Return the source region of a bundle.

    :raises ValueError: if ``data`` is not a bundle.
    """
    if len(data) < TRAILER_SIZE or data[-8:] != MAGIC:
        raise ValueError("the file is neither a Python file nor an AFBNDL01 bundle")
    source_len = int.from_bytes(data[-64:-60], "little")
    end = len(data) - TRAILER_SIZE - int.from_bytes(data[-60:-56], "little")
    if end - source_len < 0:
        raise ValueError("invalid bundle: its trailer declares regions larger than the file")
    return data[end - source_len : end]


def load_bundle(path: str, name: str) -> ModuleType:
    """Run the source of a bundle, of an archive or of a folder's ``__main__.py`` as the module ``name``."""
    from types import ModuleType

    code: Any
    file_name = path
    if os.path.isdir(path):
        sys.path.insert(0, path)
        file_name = os.path.join(path, "__main__.py")
        code = compile(read_file(file_name), file_name, "exec")
    elif path.endswith(".pyz"):
        from importlib.machinery import PathFinder
        from zipimport import zipimporter

        sys.path.insert(0, path)
        code = zipimporter(path).get_code("__main__")
        if PathFinder.find_spec(name, [path]):  # shop.pyz must not hide its own package shop.
            name += "_main"
    else:
        with open(path, "rb") as file:
            project = _unpack_project(file)
            file.seek(0)
            data = b"" if project else file.read()
        if project:
            return load_project(*project)
        code = compile(extract_source(data), path, "exec")
    os.environ[PROGRAM_VARIABLE] = f"{name}/{path}"
    module = ModuleType(name)
    module.__file__ = file_name
    sys.modules[name] = module
    exec(code, module.__dict__)
    return module


def _unpack_project(bundle: BinaryIO) -> tuple[str, str] | None:
    """Return the folder and the entry file of a bundle with several files."""
    header = [bundle.readline(256) for _ in range(_LAUNCHER_LINES + 1)][-1]
    if not header.startswith(FILES_PREFIX):
        return None
    version, *fields = header[len(FILES_PREFIX) :].decode().split()
    if version != FILES_VERSION:
        raise ValueError(f"the bundle's files have the format {version}; upgrade Handoff on this worker")
    from airflow_handoff_sdk.unpacking import unpack_files

    entry, length, digest = fields
    return unpack_files(bundle, int(length), digest), entry


def _keep_archive_in_memory(path: str) -> None:
    """Let later imports read the archive as it is now. ``zipimport`` opens its path again for each module.

    Importing from a copy would change ``__file__``, by which a program may find files next to its archive.
    """
    import io
    import zipimport
    from types import SimpleNamespace

    data = read_file(path)
    module: Any = zipimport
    original = getattr(module, "_io", io)

    def open_code(name: str) -> Any:
        return io.BytesIO(data) if name == path else original.open_code(name)

    module._io = SimpleNamespace(**{**vars(original), "open_code": open_code})


def read_file(path: str) -> bytes:
    """Return the bytes of a file."""
    with open(path, "rb") as file:
        return file.read()
