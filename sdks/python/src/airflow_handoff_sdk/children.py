"""Lets a child of ``multiprocessing`` import its parent's program, whose functions it receives by name."""

from __future__ import annotations

import os
import sys
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from types import ModuleType

from airflow_handoff_sdk.loading import PROGRAM_VARIABLE, load


class _ProgramImporter(Loader):
    def __init__(self, name: str, path: str) -> None:
        self._name = name
        self._path = path

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return ModuleSpec(name, self) if name == self._name else None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[self._name] = load(self._path)


def install_program_importer() -> None:
    """Load the parent's program when it is first imported. A child may never need it."""
    name, _, path = os.environ.get(PROGRAM_VARIABLE, "").partition("/")
    if path:
        sys.meta_path.insert(0, _ProgramImporter(name, path))
