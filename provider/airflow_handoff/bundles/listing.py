"""List the bundle that each Dag would use."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from airflow_handoff.bundles.index import BundleIndex
from airflow_handoff.bundles.jar import assemble_java_program
from airflow_handoff.bundles.readers import READERS
from airflow_handoff.exceptions import BundleError


@dataclass(frozen=True)
class DagRow:
    """
    A Dag and the bundles of one kind that contain it. More than one bundle is a conflict.

    :param tasks: The tasks that the first bundle declares.
    """

    dag_id: str
    kind: str
    tasks: tuple[str, ...]
    paths: tuple[str, ...]


@dataclass(frozen=True)
class Listing:
    """
    The contents of a set of bundle directories.

    :param programs: The Java programs, which do not declare their Dags.
    :param rejected: An error message for each invalid file.
    :param unpacked: A message for each program that is not a bundle.
    :param native: The bundles that have only native Dags, which they report when they run.
    """

    dags: tuple[DagRow, ...]
    programs: tuple[str, ...]
    rejected: tuple[str, ...]
    unpacked: tuple[str, ...]
    native: tuple[str, ...]


def list_bundles(roots: Sequence[Path]) -> Listing:
    """
    Scan directories for every kind of bundle.

    :raises BundleError: If a directory does not exist.
    """
    for root in roots:
        if not root.exists():
            raise BundleError(str(root), "does not exist; specify a directory that contains bundles")
    rows: list[DagRow] = []
    errors: list[str] = []
    programs: list[str] = []
    unpacked: list[str] = []
    native: list[str] = []
    for kind, reader in READERS.items():
        catalogue = BundleIndex(roots, reader, kind).scan()
        paths_by_dag: dict[str, list[str]] = {}
        tasks_by_dag: dict[str, tuple[str, ...]] = {}
        for bundle in catalogue.bundles():
            if kind != "jar" and not bundle.metadata.dags:
                native.append(str(bundle.path))
            for dag_id, entry in bundle.metadata.dags.items():
                paths_by_dag.setdefault(dag_id, []).append(str(bundle.path))
                tasks_by_dag.setdefault(dag_id, entry.tasks)
        rows += [
            DagRow(dag_id, kind, tasks_by_dag[dag_id], tuple(paths))
            for dag_id, paths in sorted(paths_by_dag.items())
        ]
        errors += [str(skipped) for skipped in (*catalogue.rejected, *catalogue.unreadable)]
        unpacked += map(str, catalogue.list_unpacked_programs())
        if kind == "jar" and catalogue.entries:
            try:
                program = assemble_java_program(catalogue.bundles(), "", catalogue.roots)
                programs.append(f"{program.main_class} with {len(program.classpath)} jars")
            except BundleError as error:
                errors.append(str(error))
    unique_errors = tuple(dict.fromkeys(errors))
    return Listing(tuple(rows), tuple(programs), unique_errors, tuple(unpacked), tuple(dict.fromkeys(native)))
