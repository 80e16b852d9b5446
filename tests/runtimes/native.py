"""A program without an SDK that reports the native Dags in ``ENTRIES``, and whose tasks all succeed."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from airflow_handoff.bundles.metadata import BundleMetadata, Sdk
from airflow_handoff.bundles.readers import pack_executable

_BEFORE = """
import json, sys
if "--airflow-dags" in sys.argv:
    sys.exit(print(json.dumps({"serialized_dags": ENTRIES})))
"""
_AFTER = """
if details["type"] == "DagFileParseRequest":
    for entry in ENTRIES:
        relative = os.path.relpath(details["file"], details["bundle_path"])
        entry["data"]["dag"].update(fileloc=details["file"], relative_fileloc=relative)
    ask("DagFileParsingResult", fileloc=details["file"], serialized_dags=ENTRIES)
else:
    settings = {name: value for name, value in os.environ.items() if name.startswith("AIRFLOW__")}
    stale = details["ti_context"]["xcom_keys_to_clear"]
    set_xcom({"argv": sys.argv[1:-2], "settings": settings, "stale": stale})
    succeed()
"""


def entry(dag: Any, **more: Any) -> dict[str, Any]:
    """Return the entry that an SDK would report for a Python Dag."""
    from airflow.serialization.serialized_objects import DagSerialization

    return {"data": json.loads(json.dumps(DagSerialization.to_dict(dag))), **more}


def launcher(script: Path, entries: list[dict[str, Any]]) -> Path:
    """Write the program to ``script``, and return a shell script that runs it."""
    kit = Path(__file__).with_name("kit.py").read_text().partition('\nti = details["ti"]')[0]
    script.write_text(f'ENTRIES = {entries!r}\n{_BEFORE}{kit}\nti = details.get("ti")\n{_AFTER}')
    shell = script.with_suffix(".sh")
    shell.write_text(f'#!/bin/sh\nexec "{sys.executable}" "{script}" "$@"\n')
    shell.chmod(0o755)
    return shell


def pack(script: Path, target: Path, entries: list[dict[str, Any]]) -> None:
    """Pack the program as a bundle whose manifest lists no Dags."""
    sdk = Sdk(language="sh", supervisor_schema_version="2026-10-30")
    pack_executable(launcher(script, entries), target, BundleMetadata(sdk=sdk, approvals=True))
