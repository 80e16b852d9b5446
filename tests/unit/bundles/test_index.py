"""Test bundle lookup and the index cache."""

from __future__ import annotations

import hashlib
import multiprocessing
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from tests.unit.bundles.artifacts import executable, jar, metadata

from airflow_handoff.bundles import readers
from airflow_handoff.bundles.footer import build_bundle_tail
from airflow_handoff.bundles.index import BundleIndex, BundleNotFound, DuplicateBundle, walk
from airflow_handoff.bundles.metadata import Bundle, VerifiedBundle
from airflow_handoff.bundles.readers import read_executable, read_jar_file
from airflow_handoff.exceptions import BundleError

pytestmark = pytest.mark.slow


class CountingReader:
    """A reader that counts its calls."""

    def __init__(self) -> None:
        self.read: list[str] = []

    def __call__(self, path: Path) -> Bundle | None:
        """Read one file."""
        self.read.append(path.name)
        return read_executable(path)


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """A folder with a bundle, a nested bundle and an unrelated file."""
    executable(tmp_path / "root" / "a", "dag_a")
    executable(tmp_path / "root" / "deep" / "b", "dag_b")
    (tmp_path / "root" / "README").write_text("hello")
    return tmp_path / "root"


@pytest.fixture
def index(root: Path, tmp_path: Path) -> Callable[[], tuple[BundleIndex, CountingReader]]:
    """A factory for indexes that share a cache, like separate processes."""
    settle(root)

    def make() -> tuple[BundleIndex, CountingReader]:
        reader = CountingReader()
        return BundleIndex([root], reader, "executable", cache_dir=tmp_path / "cache"), reader

    return make


def settle(root: Path) -> None:
    """Wait until any further change would update a file's timestamp."""
    while any(time.time() - found.st_ctime < 0.15 for _, found in walk([root])):
        time.sleep(0.01)


def test_bundle_of_a_dag_is_found_and_verified(root: Path, index: Callable[[], tuple]) -> None:
    """The path, metadata and digests are the same with and without the cache."""
    for _ in range(2):
        bundle = index()[0].find("dag_b")
        assert isinstance(bundle, VerifiedBundle)
        assert bundle.path == root / "deep" / "b"
        assert sorted(bundle.digests) == ["binary", "manifest", "source"]
        assert bundle.metadata.dags["dag_b"].tasks == ("one", "two")
    assert {bundle.path.name for bundle in index()[0].scan().bundles()} == {"a", "b"}


def test_unchanged_file_is_read_once_for_all_processes(root: Path, index: Callable[[], tuple]) -> None:
    """The second index reads nothing; after a change, only what has changed."""
    first, reader = index()
    first.find("dag_a")
    assert sorted(reader.read) == ["README", "a", "b"]
    second, reader = index()
    second.find("dag_a")
    assert reader.read == []
    executable(root / "a", "dag_new")
    third, reader = index()
    third.find("dag_new")
    assert reader.read == ["a"]
    (root / "deep" / "b").unlink()
    with pytest.raises(BundleNotFound):
        index()[0].find("dag_b")


def test_recently_changed_file_is_not_cached(root: Path, tmp_path: Path) -> None:
    """Within one tick of the clock a file can change and keep its time stamp."""
    reader = CountingReader()
    index = BundleIndex([root], reader, "executable", cache_dir=tmp_path / "cache")
    fresh = executable(root / "c", "dag_c")
    os.utime(fresh, (time.time() + 3600, time.time() + 3600))
    index.scan()
    index.scan()
    assert reader.read.count("c") == 2


def test_missing_dag_error_lists_rejected_bundles(root: Path, index: Callable[[], tuple]) -> None:
    """Each has its reason, also when cached."""
    (root / "a").write_bytes(b"?" + (root / "a").read_bytes()[1:])
    data = (root / "deep" / "b").read_bytes()
    (root / "deep" / "b").write_bytes(b"?" + data[1:])
    settle(root)
    for _ in range(2):
        with pytest.raises(BundleNotFound) as caught:
            index()[0].find("dag_a")
        text = str(caught.value)
        assert f"{root / 'a'}: the binary" in text
        assert f"{root / 'deep' / 'b'}: the binary was changed after packing" in text
    assert len(index()[0].scan().rejected) == 2


def test_executable_copy_takes_precedence(root: Path, index: Callable[[], tuple]) -> None:
    """An old copy without the execute bit is not a conflict."""
    executable(root / "0-old", "dag_a").chmod(0o644)
    assert index()[0].find("dag_a").path == root / "a"


def test_empty_or_missing_root(tmp_path: Path) -> None:
    """The error names the missing root or the ignored files."""
    missing = BundleIndex([tmp_path / "no"], read_executable, "executable", cache_dir=tmp_path / "cache")
    with pytest.raises(BundleNotFound, match="No such file"):
        missing.find("d")
    (tmp_path / "yes").mkdir()
    (tmp_path / "yes" / "f").write_text("x")
    other = BundleIndex([tmp_path / "yes"], read_executable, "executable", cache_dir=tmp_path / "cache")
    with pytest.raises(BundleNotFound, match=r"0 executable bundles.* 1 other files"):
        other.find("d")


def test_duplicate_bundles_are_rejected(root: Path, index: Callable[[], tuple]) -> None:
    """The error names both, regardless of directory order."""
    executable(root / "z" / "copy", "dag_a", "dag_z")
    with pytest.raises(DuplicateBundle) as caught:
        index()[0].find("dag_a")
    assert caught.value.paths == (root / "a", root / "z" / "copy")
    assert all(str(path) in str(caught.value) for path in caught.value.paths)
    assert index()[0].find("dag_z").path.name == "copy"


def test_symlinks_are_not_duplicates(root: Path, index: Callable[[], tuple]) -> None:
    """Links and loops are followed once, and the visible name is used."""
    (root / "a").rename(root / ".hidden")
    (root / "a").symlink_to(root / ".hidden")
    (root / "hard").hardlink_to(root / "deep" / "b")
    (root / "deep" / "loop").symlink_to(root)
    assert index()[0].find("dag_a").path == root / "a"
    assert index()[0].find("dag_b").path == root / "deep" / "b"


@pytest.mark.parametrize("content", [b"", b"{", b"[]", b"0" * 64 + b"\n{}", b"\xff" * 100])
def test_corrupt_cache_is_rebuilt(index: Callable[[], tuple], tmp_path: Path, content: bytes) -> None:
    """All bundles are read again."""
    index()[0].scan()
    (memory,) = (tmp_path / "cache").iterdir()
    memory.write_bytes(content)
    found, reader = index()
    assert found.find("dag_a").path.name == "a"
    assert len(reader.read) == 3
    again, reader = index()
    again.scan()
    assert reader.read == []


def test_cache_writable_by_others_is_ignored(index: Callable[[], tuple], tmp_path: Path) -> None:
    """Other users cannot mark a bundle as verified."""
    index()[0].scan()
    (memory,) = (tmp_path / "cache").iterdir()
    memory.chmod(0o666)
    found, reader = index()
    found.scan()
    assert len(reader.read) == 3


@pytest.mark.parametrize("obstacle", ["file", "world-writable"])
def test_unwritable_cache(root: Path, tmp_path: Path, obstacle: str) -> None:
    """Bundles are read on every start."""
    cache = tmp_path / "nowhere"
    if obstacle == "file":
        cache.write_text("in the way")
    else:
        cache.mkdir()
        cache.chmod(0o777)
    for _ in range(2):
        reader = CountingReader()
        index = BundleIndex([root], reader, "executable", cache_dir=cache)
        assert index.find("dag_a").path.name == "a"
        assert len(reader.read) == 3


def test_read_only_root(root: Path, index: Callable[[], tuple]) -> None:
    """Nothing is written to the bundle folder."""
    before = sorted(path for path, _ in walk([root]))
    root.chmod(0o555)
    try:
        assert index()[0].find("dag_a").path.name == "a"
    finally:
        root.chmod(0o755)
    assert sorted(path for path, _ in walk([root])) == before


def find_all(root: Path, cache: Path, ready: object, dags: list[str], out: object) -> None:
    """Find many Dags, starting together with another process."""
    ready.wait()  # type: ignore[attr-defined]
    index = BundleIndex([root], CountingReader(), "executable", cache_dir=cache)
    catalogue = index.scan()
    out.put([str(catalogue.find(dag_id).path) for dag_id in dags])  # type: ignore[attr-defined]


@pytest.mark.full
def test_concurrent_indexing(tmp_path: Path) -> None:
    """Both processes find all 2,000 bundles and leave a valid cache."""
    binary = b"#!/bin/sh\nexit 0\n"
    digest = hashlib.sha256(binary).digest()
    dags = [f"dag_{number}" for number in range(2000)]
    folder = tmp_path / "root"
    folder.mkdir()
    for dag_id in dags:
        path = folder / dag_id
        path.write_bytes(binary + build_bundle_tail(digest, metadata(dag_id), b""))
        path.chmod(0o755)
    settle(folder)
    context = multiprocessing.get_context("spawn")
    ready, out = context.Barrier(2), context.Queue()
    workers = [
        context.Process(target=find_all, args=(folder, tmp_path / "cache", ready, dags, out))
        for _ in range(2)
    ]
    for worker in workers:
        worker.start()
    results = [out.get(timeout=60) for _ in workers]
    for worker in workers:
        worker.join(60)
        assert worker.exitcode == 0
    assert results == [[str(folder / dag_id) for dag_id in dags]] * 2
    reader = CountingReader()
    index = BundleIndex([folder], reader, "executable", cache_dir=tmp_path / "cache")
    assert index.find("dag_1999").path.name == "dag_1999"
    assert reader.read == []


def test_bundle_types_have_separate_caches(tmp_path: Path) -> None:
    """Two coordinators on one folder each see their own bundles."""
    executable(tmp_path / "root" / "a", "dag_a")
    (tmp_path / "root" / "b.jar").write_bytes(jar({"Main-Class": "A"}))
    settle(tmp_path / "root")
    for _ in range(2):
        kinds = {}
        for kind, reader in (("executable", read_executable), ("jar", read_jar_file)):
            index = BundleIndex([tmp_path / "root"], reader, kind, cache_dir=tmp_path / "cache")
            kinds[kind] = [bundle.path.name for bundle in index.scan().bundles()]
        assert kinds == {"executable": ["a"], "jar": ["b.jar"]}


def test_editing_a_reader_invalidates_the_cache(root: Path, tmp_path: Path) -> None:
    """Results from the previous code are not reused."""
    settle(root)
    found = []
    for body in ("return None", "return read(path)"):
        names: dict[str, Any] = {"read": read_executable}
        exec(f"def reader(path):\n    {body}", names)
        index = BundleIndex([root], names["reader"], "own", cache_dir=tmp_path / "cache")
        found.append(len(list(index.scan().bundles())))
    assert found == [0, 2]


def test_file_that_changes_while_it_is_read_is_rejected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A deployment that copies over a running root never yields a mixture of two bundles."""
    path = executable(tmp_path / "a", "dag_a")
    sound = readers.read_verified_manifest

    def interrupted(stream: object, footer: object) -> object:
        with path.open("ab") as more:
            more.write(b"x")
        return sound(stream, footer)  # type: ignore[arg-type]

    monkeypatch.setattr(readers, "read_verified_manifest", interrupted)
    with pytest.raises(BundleError, match="changed while it was read"):
        read_executable(path)


@pytest.mark.parametrize("event", ["made executable", "replaced atomically"])
def test_file_whose_content_is_unchanged_is_read(tmp_path, monkeypatch, event):
    """A worker or a deployment can do this while the Dag processor reads the file."""
    path = executable(tmp_path / "a", "dag_a")
    upload = executable(tmp_path / "upload", "dag_b")
    path.chmod(0o644)
    expected = read_executable(path)
    read_manifest = readers.read_verified_manifest

    def read_after_event(stream, footer):
        while upload.stat().st_ctime_ns <= path.stat().st_ctime_ns:  # File times have a coarse clock.
            upload.touch()
        if event == "made executable":
            readers.make_executable(path)
        else:
            upload.replace(path)
        return read_manifest(stream, footer)

    monkeypatch.setattr(readers, "read_verified_manifest", read_after_event)
    assert read_executable(path) == expected


@pytest.mark.parametrize(
    ("trouble", "said"),
    [
        (OSError(24, "Too many open files"), "Too many open files"),
        (ZeroDivisionError("a fifth language"), "its reader failed: ZeroDivisionError: a fifth language"),
    ],
)
def test_reader_errors_are_not_cached(root: Path, tmp_path: Path, trouble: Exception, said: str) -> None:
    """An error affects only one file in one lookup."""
    settle(root)
    troubles = [trouble]

    def reader(path: Path) -> Bundle | None:
        if path.name == "a" and troubles:
            error = troubles.pop()
            if isinstance(error, OSError):
                raise BundleError(str(path), str(error)) from error
            raise error
        return read_executable(path)

    index = BundleIndex([root], reader, "executable", cache_dir=tmp_path / "cache")
    catalogue = index.scan()
    assert [item.path.name for item in catalogue.rejected] == ["a"]
    assert said in catalogue.rejected[0].reason
    assert catalogue.find("dag_b").path.name == "b"
    assert index.find("dag_a").path.name == "a"
