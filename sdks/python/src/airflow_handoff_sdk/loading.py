"""Loads tasks from a file, a bundle or a module."""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import ModuleType
    from typing import Any

MAGIC = b"AFBNDL01"
TRAILER_SIZE = 64


def load(target: str) -> Any:
    """Import the tasks of a file, a bundle or a module, and return the module."""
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
    if not path.endswith(".py"):
        return load_bundle(path, name)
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
    if os.path.isdir(path):
        sys.path.insert(0, path)
        path = os.path.join(path, "__main__.py")
        code = compile(read_file(path), path, "exec")
    elif path.endswith(".pyz"):
        from zipimport import zipimporter

        sys.path.insert(0, path)
        code = zipimporter(path).get_code("__main__")
    else:
        code = compile(extract_source(read_file(path)), path, "exec")
    module = ModuleType(name)
    module.__file__ = path
    sys.modules[name] = module
    exec(code, module.__dict__)
    return module


def read_file(path: str) -> bytes:
    """Return the bytes of a file."""
    with open(path, "rb") as file:
        return file.read()
