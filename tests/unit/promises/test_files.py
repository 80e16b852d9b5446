"""Files that commit 769aa2f wrote are read."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from airflow_handoff.bundles.index import BundleIndex
from airflow_handoff.bundles.metadata import Bundle
from airflow_handoff.bundles.readers import read_executable
from airflow_handoff.client.profile import resolve_connection

FILES = Path(__file__).parents[2] / "upgrade_fixtures" / "commit_769aa2f" / "files"
#: When the program was packed: the index knows it by that, and git keeps no times.
PACKED = 1_767_225_600


def test_a_bundle_and_the_index_of_an_image(tmp_path: Path) -> None:
    """An old index is used without reading the bundles."""
    root = shutil.copytree(FILES / "bundles", tmp_path / "bundles")
    for file in root.iterdir():
        file.chmod(0o755)
    os.utime(root / "prices", (PACKED, PACKED))
    read: list[str] = []

    def reader(path: Path) -> Bundle | None:
        read.append(path.name)
        return read_executable(path)

    found = BundleIndex([root], reader, "executable", tmp_path / "cache").find("prices")
    assert "prices" not in read
    itself = read_executable(root / "prices")
    assert itself is not None
    assert found.metadata == itself.metadata
    assert found.metadata.execution_timeout("prices", "double") == 60


def test_a_profile(tmp_path: Path) -> None:
    """A profile saved by an earlier ``handoff login`` loads."""
    file = shutil.copy(FILES / "profiles.yaml", tmp_path)
    Path(file).chmod(0o600)
    found = resolve_connection(environ={"HANDOFF_PROFILES": str(file)})
    assert (found.url, found.token) == ("http://airflow.example.org", "a-token")
