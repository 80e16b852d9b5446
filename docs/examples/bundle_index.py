"""Use ``airflow_handoff.bundles`` to pack and find bundles. This writes files into the current directory."""

# ruff: noqa: S101

from pathlib import Path

from airflow_handoff.bundles.index import BundleIndex
from airflow_handoff.bundles.metadata import Bundle, BundleMetadata, DagEntry, Sdk, parse_manifest
from airflow_handoff.bundles.readers import pack_executable, read_executable

# Pack a script, and find it by its Dag. A reader returns a VerifiedBundle after checking the digests, or a
# Bundle if the format has none. find() raises BundleNotFound with each unusable file and the reason, or
# DuplicateBundle with the paths of the bundles that implement the same Dag.
Path("sales.sh").write_text('#!/bin/sh\nexec /opt/acme/sales "$@"\n')
metadata = BundleMetadata(
    sdk=Sdk(language="c", version="1.0.0", supervisor_schema_version="2026-06-16"),
    source="sales.c",
    dags={"sales": DagEntry(tasks=("load", "report"), task_options={"load": {"execution_timeout": 90}})},
)
pack_executable(Path("sales.sh"), Path("bundles/sales"), metadata, source=b"int main(void);\n")

bundle = BundleIndex(["bundles"], read_executable, "executable", cache_dir=Path("cache")).find("sales")
assert bundle.metadata.execution_timeout("sales", "load") == 90


# Read a custom format. A reader returns None if the file is not a bundle, and raises
# airflow_handoff.exceptions.BundleError with a reason if the bundle is invalid.
def read_lua(path: Path) -> Bundle | None:
    """Read the manifest from the first line of a Lua script."""
    first, _, _ = path.read_bytes().partition(b"\n")
    if path.suffix != ".lua" or not first.startswith(b"-- airflow: "):
        return None
    return Bundle(path, "lua", parse_manifest(first.removeprefix(b"-- airflow: ")))


Path("bundles/x.lua").write_text(
    '-- airflow: {"sdk": {"supervisor_schema_version": "2026-06-16"}, "dags": {"mail": ["send"]}}\n'
)
lua = BundleIndex(["bundles"], read_lua, "lua", cache_dir=Path("cache"))
assert lua.find("mail").metadata.dags["mail"].tasks == ("send",)
