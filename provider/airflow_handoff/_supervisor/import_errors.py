"""
Report the invalid Dags of a program without deactivating its valid ones.

Airflow deactivates every Dag at the location of an import error. The errors therefore get a separate location
inside the program, like the modules of a ZIP file.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import Any

_ERROR_LOCATION_SUFFIX = "/invalid-dags"


def relocate_errors(result: Mapping[str, Any], path: str) -> dict[str, Any]:
    """Return a parse result whose errors do not affect the valid Dags of the program at *path*."""
    errors = dict(result.get("import_errors") or {})
    if result["serialized_dags"] and path in errors:
        errors[path + _ERROR_LOCATION_SUFFIX] = errors.pop(path)
    # Airflow deletes the earlier errors of all locations that were parsed.
    parsed_locations = [*(result.get("parsed_definitions") or ()), path + _ERROR_LOCATION_SUFFIX]
    return {**result, "import_errors": errors or None, "parsed_definitions": parsed_locations}


def retain_errors_on_refresh() -> None:
    """Stop the Dag processor's bundle refresh from deleting these errors while their program exists."""
    manager: Any = getattr(sys.modules.get("airflow.dag_processing.manager"), "DagFileProcessorManager", None)
    original_clear = getattr(manager, "clear_orphaned_import_errors", None)
    if original_clear is None or original_clear.__module__ == __name__:
        return

    def clear_errors(self: Any, bundle_name: str, observed_filelocs: set[str], **kwargs: Any) -> None:
        error_locations = {path + _ERROR_LOCATION_SUFFIX for path in observed_filelocs}
        original_clear(self, bundle_name, observed_filelocs | error_locations, **kwargs)

    manager.clear_orphaned_import_errors = clear_errors
