"""Pack tasks and their manifest into a bundle: ``python -m airflow_handoff_sdk.pack TASKS -o BUNDLE``.

The extension of the bundle selects its format. ``.py`` is the source file with the manifest in a comment,
which can be read without running it. ``.pyz`` is an archive of a folder whose ``__main__.py`` imports the
tasks. Any other name produces an executable (format AFBNDL01) that consists of a shell launcher, the source,
the manifest and a trailer.

An executable bundle runs with ``$AIRFLOW_HANDOFF_PYTHON`` (default: ``python3``), which must be able to
import the SDK. Coordinators do not forward that variable or ``PYTHONPATH``, so set both in ``env``.
"""

from __future__ import annotations

import os
import sys

from airflow_handoff_sdk.loading import MAGIC, load, read_file

ARCHIVE_MANIFEST = "airflow-metadata.yaml"
#: The oldest schema with native Dags. Airflow 3.4.0 would refuse a bundle that requires a later one.
_NATIVE_DAG_SCHEMA = "2026-10-30"
_LAUNCHER = b"""#!/bin/sh
exec "${AIRFLOW_HANDOFF_PYTHON:-python3}" -m airflow_handoff_sdk.run "$0" "$@"
exit 127
"""


def render_manifest(source: str) -> str:
    """Return the YAML manifest of the tasks that are registered in this process.

    :param source: the display name of the source.
    """
    import json

    from airflow_handoff_sdk import __version__
    from airflow_handoff_sdk.requests import OLDEST_SCHEMA_VERSION, SCHEMA_VERSION
    from airflow_handoff_sdk.tasks import DAGS, group_tasks_by_dag

    schema = _NATIVE_DAG_SCHEMA if DAGS else OLDEST_SCHEMA_VERSION
    lines = [
        'airflow_bundle_metadata_version: "1.0"',
        "sdk:",
        "  language: python",
        f'  version: "{__version__}"',
        f'  supervisor_schema_version: "{schema}"',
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


def pack_executable(source: bytes, metadata: str) -> bytes:
    """Return the bytes of an executable bundle; the digests of its parts are recorded in it."""
    from hashlib import sha256

    digest = sha256(source).hexdigest()
    body = f'{metadata}source_sha256: "{digest}"\n'.encode()
    for line in metadata.splitlines():
        if line.startswith("entrypoint_path: "):
            region = f'offset: 0, length: {len(source)}, sha256: "{digest}"'
            body += f"sources:\n  - {{path: {line[17:]}, {region}}}\n".encode()
    body += b"# manifest-sha256: " + sha256(body).hexdigest().encode() + b"\n"
    sizes = b"".join(size.to_bytes(4, "little") for size in (len(source), len(body), 1))
    return _LAUNCHER + source + body + sizes + sha256(_LAUNCHER).digest() + bytes(12) + MAGIC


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


def pack_archive(folder: str, metadata: str) -> bytes:
    """Return the Python files of a folder, and its manifest, as a zip archive."""
    import io
    from zipfile import ZIP_DEFLATED, ZipFile

    out = io.BytesIO()
    # Reproducible builds use timestamps that the zip format cannot represent.
    with ZipFile(out, "w", ZIP_DEFLATED, strict_timestamps=False) as packed:
        packed.writestr(ARCHIVE_MANIFEST, metadata)
        for parent, folders, names in os.walk(folder):
            folders[:] = sorted(name for name in folders if name != "__pycache__")
            for name in sorted(names):
                path = os.path.join(parent, name)
                packed.write(path, os.path.relpath(path, folder))
    return out.getvalue()


def main(argv: list[str] | None = None) -> int:
    """Pack one file."""
    import argparse

    from airflow_handoff_sdk.tasks import DAGS, REGISTRY

    parser = argparse.ArgumentParser(
        prog="python -m airflow_handoff_sdk.pack",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("tasks", help="the Python file that registers the tasks, or a folder for a .pyz")
    parser.add_argument("-o", "--output", required=True, help="where to write the bundle")
    options = parser.parse_args(argv)
    if os.path.isdir(options.tasks) != options.output.endswith(".pyz"):
        parser.error("a folder must be packed as .pyz, and a .pyz requires a folder")
    load(options.tasks)
    if not REGISTRY:
        sys.stderr.write(
            f"{options.tasks} registers no task: decorate a function with @task(dag_id, task_id), "
            "or call the @dag function\n"
        )
        return 1
    metadata = render_manifest(os.path.basename(os.path.normpath(options.tasks)))
    if os.path.isdir(options.tasks):
        data = pack_archive(options.tasks, metadata)
    elif options.output.endswith(".py"):
        data = pack_script(read_file(options.tasks), metadata)
    else:
        data = pack_executable(read_file(options.tasks), metadata)
    with open(options.output, "wb") as file:
        file.write(data)
    if data.startswith(_LAUNCHER):
        os.chmod(options.output, 0o755)
    if DAGS and os.path.splitext(options.output)[1]:
        sys.stderr.write(f"warning: Airflow ignores Dags in {options.output}, because it has an extension\n")
    sys.stdout.write(f"{options.output}: {len(data)} bytes, {len(REGISTRY)} tasks\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
