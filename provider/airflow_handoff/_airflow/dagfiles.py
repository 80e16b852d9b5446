"""Import Dag files as the Dag processor does, with cluster policies but without a database."""

from __future__ import annotations

import contextlib
import importlib
import inspect
import os
import pkgutil
import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple
from unittest import mock

if TYPE_CHECKING:
    from airflow.sdk import DAG

_FRAME = re.compile(r'^  File "(?P<file>.+)", line (?P<line>\d+).*\n(?:    .*\n)*', re.MULTILINE)
#: By default, Airflow keeps only two frames, which may both be in a library.
_TRACEBACK_SETTINGS = {
    "AIRFLOW__CORE__DAGBAG_IMPORT_ERROR_TRACEBACKS": "True",
    "AIRFLOW__CORE__DAGBAG_IMPORT_ERROR_TRACEBACK_DEPTH": "100",
}
_configured_folders: set[Path] = set()
#: The entries that this module has added to ``sys.path``.
_added_paths: list[str] = []


class ImportFailure(NamedTuple):
    """Why a Dag file cannot be imported. An error from a check of the complete Dag has no *line*.

    :param frame_files: The files of the traceback.
    """

    file: Path
    line: int | None
    cause: str
    dags_folder: Path
    traceback: str = ""
    frame_files: tuple[Path, ...] = ()


class KeyChain(NamedTuple):
    """Two keys in a row on the output of a task, as in ``review()["deposit"]["total"]``."""

    task: Any
    first: str
    second: str


@contextlib.contextmanager
def record_key_chains() -> Iterator[list[KeyChain]]:
    """Note each of them while Dags are built. Afterwards, Airflow's reference has only the last key."""
    from airflow.sdk.definitions.xcom_arg import PlainXComArg

    chains = []
    get_item = PlainXComArg.__getitem__

    def record_and_get_item(reference: PlainXComArg, key: str) -> Any:
        item = get_item(reference, key)
        if reference.key != "return_value":
            chains.append(KeyChain(reference.operator, reference.key, key))
        return item

    with mock.patch.object(PlainXComArg, "__getitem__", record_and_get_item):
        yield chains


def remember_dags_folders() -> None:
    """Note the Dags folder and the local Dag bundles of the configuration, which a test later replaces."""
    from airflow.configuration import conf

    bundles: Any = conf.getjson("dag_processor", "dag_bundle_config_list", fallback=None) or []
    folders = [conf.get("core", "dags_folder"), *(bundle.get("kwargs", {}).get("path") for bundle in bundles)]
    _configured_folders.update(Path(folder).expanduser().resolve() for folder in folders if folder)


def import_dags(paths: Iterable[Path]) -> tuple[list[DAG], list[ImportFailure]]:
    """Import files, and the files of folders that ``.airflowignore`` and Airflow's safe mode leave."""
    remember_dags_folders()
    bags: dict[Path, Any] = {}
    with set_environment(_TRACEBACK_SETTINGS), _accept_any_executor():
        for path in map(Path.resolve, paths):
            folders = _list_import_folders(path)
            _add_to_import_path(folders)
            if folders[0] not in bags:
                bags[folders[0]] = _create_bag(folders[0])
            bag = bags[folders[0]]
            with _use_dags_folder(folders[0]):
                _import_path(bag, path, folders[0])
    dags = {(dag.fileloc, dag.dag_id): dag for bag in bags.values() for dag in bag.dags.values()}
    failures = [
        _parse_import_error(folder, folder / name, str(error))
        for folder, bag in bags.items()
        for name, last_error in sorted(bag.import_errors.items())
        for error in sorted(bag.dag_errors.get(name, [last_error]))
    ]
    return [dags[key] for key in sorted(dags)], failures


def _import_path(bag: Any, path: Path, dags_folder: Path) -> None:
    from airflow.configuration import conf

    if not path.is_dir():
        bag.process_file(str(path), safe_mode=False)
    elif path != dags_folder and (files := _list_unignored_files(path, dags_folder)):
        for file in files:
            bag.process_file(str(file), safe_mode=conf.getboolean("core", "dag_discovery_safe_mode"))
    else:
        has_examples = "include_examples" in inspect.signature(bag.collect_dags).parameters
        bag.collect_dags(path, **{"include_examples": False} if has_examples else {})


def _list_unignored_files(folder: Path, dags_folder: Path) -> list[Path]:
    """Return the files of a subfolder that are left by each ``.airflowignore``, including those above it."""
    from airflow.configuration import conf

    try:
        from airflow._shared.module_loading import find_path_from_directory
    except ImportError:  # Airflow 3.1
        from airflow.utils.file import find_path_from_directory  # type: ignore[no-redef]

    syntax = conf.get("core", "dag_ignore_file_syntax", fallback="glob")
    files = map(Path, find_path_from_directory(str(dags_folder), ".airflowignore", syntax))
    return sorted(file for file in files if file.is_relative_to(folder) and file.suffix in (".py", ".zip"))


def _load_dagbag_module() -> Any:
    try:
        return importlib.import_module("airflow.dag_processing.dagbag")
    except ImportError:  # Airflow 3.1
        return importlib.import_module("airflow.models.dagbag")


def _accept_any_executor() -> contextlib.AbstractContextManager[object]:
    """Skip Airflow's check of each task's executor, which only the site's configuration may have."""
    return mock.patch.object(_load_dagbag_module(), "_validate_executor_fields", create=True)


@contextlib.contextmanager
def _use_dags_folder(folder: Path) -> Iterator[None]:
    """Set the Dags folder temporarily, because a Dag file may use it to find other files."""
    from airflow import settings

    if folder in _configured_folders:
        yield
        return
    with (
        set_environment({"AIRFLOW__CORE__DAGS_FOLDER": str(folder)}),
        mock.patch.object(settings, "DAGS_FOLDER", str(folder)),
    ):
        yield


def _create_bag(folder: Path) -> Any:
    """Return an empty ``DagBag`` that also keeps the error of each invalid Dag, not only one per file."""
    from airflow.exceptions import AirflowClusterPolicySkipDag

    class RecordingDagBag(_load_dagbag_module().DagBag):  # type: ignore[misc]
        def __init__(self) -> None:
            super().__init__(dag_folder=folder, collect_dags=False)
            if hasattr(self, "_importer_registry"):  # The shared importers cache the depth of tracebacks.
                self._importer_registry: Any = self._importer_registry.from_config()
            self.dag_errors: dict[str, list[str]] = {}

        def bag_dag(self, dag: DAG) -> None:
            try:
                super().bag_dag(dag)
            except AirflowClusterPolicySkipDag:
                raise
            except Exception as error:
                message = f"Dag {dag.dag_id}: {type(error).__name__}: {error}"
                self.dag_errors.setdefault(dag.fileloc, []).append(message)
                raise

    return RecordingDagBag()


def _list_import_folders(path: Path) -> list[Path]:
    """Return the Dags folder that contains a path or, if none is configured, the likely ones."""
    own_folder = path if path.is_dir() else path.parent
    ancestors = [own_folder, *own_folder.parents]
    if configured := [folder for folder in ancestors if folder in _configured_folders]:
        return configured[:1]
    conventional = [folder for folder in ancestors if folder.name == "dags"]
    return list(dict.fromkeys([*conventional[:1], own_folder]))


def _add_to_import_path(folders: list[Path]) -> None:
    """Append to ``sys.path``, as Airflow does. The entries stay, because tasks can import modules too."""
    paths = [path for path in map(str, folders) if path in _added_paths or path not in sys.path]
    importlib.invalidate_caches()
    if paths == _added_paths[: len(paths)]:
        return
    earlier_paths = [path for path in _added_paths if path not in paths]
    for module in pkgutil.iter_modules(paths):
        _forget_module(module.name, earlier_paths)
    _added_paths[:] = [*paths, *earlier_paths]
    sys.path[:] = [*(path for path in sys.path if path not in _added_paths), *_added_paths]


def _forget_module(name: str, folders: list[str]) -> None:
    """Unload a module if it came from another Dags folder, because it would hide this folder's."""
    file = Path(getattr(sys.modules.get(name), "__file__", None) or "")
    folder = file.parent.parent if file.stem == "__init__" else file.parent
    if str(folder) in folders:
        for loaded_name in [loaded for loaded in sys.modules if loaded.partition(".")[0] == name]:
            del sys.modules[loaded_name]


@contextlib.contextmanager
def set_environment(variables: Mapping[str, str]) -> Iterator[None]:
    """Restore only these variables afterwards, because a Dag file may set others for its tasks."""
    previous = {name: os.environ[name] for name in variables if name in os.environ}
    os.environ.update(variables)
    try:
        yield
    finally:
        for name in variables:
            os.environ.pop(name, None)
        os.environ.update(previous)


def _parse_import_error(dags_folder: Path, file: Path, text: str) -> ImportFailure:
    """Reduce a traceback, which Airflow keeps only as text, to the whole exception and its origin."""
    frames = list(_FRAME.finditer(text))
    if not frames:
        return ImportFailure(file, None, text.strip(), dags_folder, text)
    cause = text[frames[-1].end() :].strip()
    own_frames = [
        frame
        for frame in frames
        if Path(frame["file"]).is_relative_to(dags_folder) and "site-packages" not in frame["file"]
    ]
    if own_frames and Path(own_frames[-1]["file"]) != file:
        cause += f"\nRaised in {own_frames[-1]['file']}:{own_frames[-1]['line']}"
    lines = [int(frame["line"]) for frame in frames if Path(frame["file"]) == file]
    frame_files = tuple(Path(frame["file"]) for frame in frames)
    return ImportFailure(file, lines[-1] if lines else None, cause, dags_folder, text, frame_files)
