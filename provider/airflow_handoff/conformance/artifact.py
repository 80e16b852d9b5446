"""Read bundle metadata in the form that conformance cases compare."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from airflow_handoff.bundles.readers import (
    read_executable,
    read_jar_file,
    read_node_bundle,
    read_python_bundle,
)
from airflow_handoff.exceptions import BundleError


def read_bundle_summary(path: Path) -> dict[str, Any]:
    """
    Return the metadata of a bundle in any supported format.

    :raises BundleError: If the file is not a valid bundle.
    """
    for read_bundle in (read_node_bundle, read_jar_file, read_executable, read_python_bundle):
        bundle = read_bundle(path)
        if bundle is not None:
            break
    else:
        raise BundleError(str(path), "no bundle metadata found; pack the file with its SDK's packing tool")
    metadata = bundle.metadata
    sdk = metadata.sdk
    return {
        "language": sdk.language,
        "version": sdk.version,
        "schema": sdk.supervisor_schema_version,
        "dags": sorted(metadata.dags),
        "tasks": sorted(task for dag in metadata.dags.values() for task in dag.tasks),
        "digests": sorted(getattr(bundle, "digests", ())),
    }
