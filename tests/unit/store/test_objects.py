"""The setting ``files_path``: its paths, its limits and its check by the doctor."""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
from pathlib import Path
from unittest import mock

import pytest
from dev.harness import mock_supervisor
from tests.unit.results.approvals import Approval

from airflow_handoff._store import directories, objects
from airflow_handoff.decorators import Question
from airflow_handoff.doctor import files
from airflow_handoff.hitl.files import MB

pytestmark = pytest.mark.compat
SETTING = "AIRFLOW__HANDOFF__FILES_PATH"


def build_key(content, run_id="run"):
    return objects.ObjectKey("dag", run_id, hashlib.sha256(content).hexdigest())


def list_files(root):
    return [path for path in root.rglob("*") if path.is_file()]


def start_review(attachments, **fields):
    with mock_supervisor() as driver:
        return Approval(driver, Question(result="Pay", attachments=attachments, **fields))


@pytest.fixture
def root(tmp_path, monkeypatch):
    """The directory that the setting names."""
    monkeypatch.setenv(SETTING, f"file://{tmp_path}/store/")
    return tmp_path / "store"


@pytest.fixture
def connect(monkeypatch):
    """Replaces Airflow's function that builds the client of a bucket."""
    monkeypatch.setenv(SETTING, "s3://files@bucket/handoff")
    monkeypatch.setenv("AIRFLOW_CONN_FILES", "aws://")
    monkeypatch.setattr(objects, "_clients", {})
    with mock.patch("airflow.sdk.io.get_fs") as get_fs:
        yield get_fs


@pytest.mark.parametrize(
    ("run_id", "folder"),
    [
        ("manual__2027-01-04T10:00:00+00:00", "run_id=manual__2027-01-04T10:00:00+00:00"),
        ("../../a", "run_id=..%2F..%2Fa"),
        ("a%2F*", "run_id=a%252F%2A"),
    ],
)
def test_a_run_has_one_folder(root, run_id, folder):
    key = build_key(b"scan", run_id)
    objects.write_object(key, b"scan")
    assert list_files(root.parent) == [root / "dag_id=dag" / folder / key.sha256]


def test_the_longest_run_ids_fit_a_disk_and_stay_distinct(root):
    for last in "ab":
        objects.write_object(build_key(b"scan", "é" * 249 + last), b"scan")
    assert len(list_files(root)) == 2


def test_a_hash_cannot_name_another_path(root):
    with pytest.raises(objects.StoreUnavailable, match="not a SHA-256"):
        objects.write_object(objects.ObjectKey("dag", "run", "../../other"), b"scan")
    assert not list_files(root.parent)


@pytest.mark.parametrize("stored", [b"", b"sca", b"scam", b"scan and more"])
def test_a_changed_object_is_not_read_and_is_written_again(root, stored):
    key = build_key(b"scan")
    objects.write_object(key, stored)
    assert objects.read_object(key, 4) is None
    objects.write_if_missing(key, b"scan")
    assert objects.read_object(key, 4) == b"scan"


def test_a_file_appears_only_when_it_is_complete(root, monkeypatch):
    key = build_key(b"scan")

    def fill_disk(path, _content):
        path.touch()
        assert path.name != key.sha256
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(Path, "write_bytes", fill_disk)
    with pytest.raises(objects.StoreUnavailable, match="No space left"):
        objects.write_object(key, b"scan")
    assert not list_files(root)


@pytest.mark.parametrize(
    ("umask", "file_mode", "folder_mode"), [(0o022, 0o644, 0o775), (0o077, 0o600, 0o700)]
)
def test_another_account_of_the_group_can_write_if_the_umask_lets_it_read(
    root, umask, file_mode, folder_mode
):
    previous_umask = os.umask(umask)
    try:
        objects.write_object(build_key(b"scan"), b"scan")
    finally:
        os.umask(previous_umask)
    (path,) = list_files(root)
    assert [part.stat().st_mode & 0o777 for part in (path, *path.parents[:3])] == [
        file_mode,
        *[folder_mode] * 3,
    ]


@pytest.mark.parametrize("is_known", [False, True])
@pytest.mark.parametrize(
    ("folder", "is_absent"),
    [
        (None, True),
        (".", True),
        ("lost+found", True),
        ("dag_id=handoff_doctor", True),
        ("dag_id=payroll", False),  # 0.13.0 has made no marker.
        (".handoff", False),
    ],
)
def test_only_a_directory_that_has_been_used_can_be_absent(root, folder, is_absent, is_known):
    if folder:
        (root / folder).mkdir(parents=True)
    error = pytest.raises(objects.StoreUnavailable, match=f"create the folder {root}/.handoff")
    with error if is_absent and is_known else contextlib.nullcontext():
        directories.require_mounted(lambda _: "used" if is_known else None, will_write=True)
    assert (root / ".handoff").exists() != (is_absent and is_known)


def test_a_worker_needs_no_permission_to_list_the_directory(root, monkeypatch):
    monkeypatch.setattr(Path, "iterdir", mock.Mock(side_effect=PermissionError))
    directories.require_mounted(lambda _: "used", will_write=True)
    assert (root / ".handoff").is_dir()


@pytest.mark.parametrize("error", [OSError(errno.EINVAL, "The range is not satisfiable"), RuntimeError(416)])
def test_an_empty_object_is_read_although_stores_refuse_its_range(connect, error):
    connect.return_value.cat_file.side_effect = error
    connect.return_value.size.return_value = 0
    assert objects.read_object(build_key(b""), 0) == b""


def test_an_edited_connection_is_used_after_an_error(connect, monkeypatch):
    monkeypatch.setattr(objects, "_RECONNECT_SECONDS", 0)
    denied, allowed = mock.Mock(), mock.Mock()
    denied.cat_file.side_effect = PermissionError("Access Denied")
    allowed.cat_file.return_value = b"scan"
    connect.side_effect = [denied, allowed]
    with pytest.raises(objects.StoreUnavailable, match="Access Denied"):
        objects.read_object(build_key(b"scan"), 4)
    assert [objects.read_object(build_key(b"scan"), 4) for _ in range(2)] == [b"scan"] * 2


def test_a_missing_key_file_is_an_outage_and_not_a_loss(connect):
    connect.side_effect = FileNotFoundError("/keys/service-account.json")
    with pytest.raises(objects.StoreUnavailable):
        objects.read_object(build_key(b"scan"), 4)


def test_an_unknown_connection_does_not_fall_back_on_other_credentials(connect, monkeypatch):
    monkeypatch.setenv(SETTING, "s3://misspelt@bucket/handoff")
    with pytest.raises(objects.StoreUnavailable):
        objects.read_object(build_key(b"scan"), 4)
    connect.assert_not_called()


@pytest.mark.parametrize("error", [PermissionError("Access Denied"), OSError("Forbidden"), RuntimeError(403)])
def test_a_worker_needs_no_permission_to_read(connect, error):
    connect.return_value.cat_file.side_effect = error
    key = build_key(b"scan")
    objects.write_if_missing(key, b"scan")
    path = f"bucket/handoff/dag_id=dag/run_id=run/{key.sha256}"
    connect.return_value.pipe_file.assert_called_once_with(path, b"scan")


def test_only_short_strings_stay_in_the_database(root):
    review = start_review({"a.txt": "a" * 20_000, "b.txt": "b" * 20_001, "c.txt": b"c"})
    assert len(review.state.attachments) == 3
    assert sorted(path.read_bytes()[:1] for path in list_files(root)) == [b"b", b"c"]


def test_a_request_can_have_fifty_megabytes(root):
    assert start_review({"a": bytes(25 * MB), "b": b"1" * 25 * MB}).is_open


@pytest.mark.parametrize(
    ("has_store", "sizes", "limit", "names_setting"),
    [
        (False, [5 * MB + 1], "5 MB", True),
        (False, [4 * MB] * 3, "10 MB", True),
        (False, [25 * MB + 1], "5 MB", False),
        (False, [20 * MB] * 3, "5 MB", False),
        (True, [25 * MB + 1], "25 MB", False),
        (True, [25 * MB, 25 * MB, 1], "50 MB", False),
    ],
)
def test_the_error_for_a_large_file_names_its_source_and_the_setting_if_that_helps(
    root, monkeypatch, has_store, sizes, limit, names_setting
):
    if not has_store:
        monkeypatch.delenv(SETTING)
    attachments = {f"scan{number}.png": root.parent / f"IMG_{number}" for number in range(len(sizes))}
    for path, size in zip(attachments.values(), sizes, strict=True):
        path.touch()
        os.truncate(path, size)
    problem = start_review(attachments).problem
    assert f"(from {root.parent}/IMG_" in problem
    assert f"limit of {limit}" in problem
    assert ("files_path" in problem) == names_setting
    assert not root.exists()


@pytest.mark.parametrize(
    "value", ["/shared/handoff", "bucket", "s3://", "s3:///a", "file://shared/a", "s3://key:hunter2@bucket"]
)
def test_an_invalid_setting_is_reported_and_fails_only_what_needs_it(monkeypatch, value):
    monkeypatch.setenv(SETTING, value)
    (finding,) = files.check_setting()
    assert (finding.level, "hunter2" in finding.said) == ("error", False)
    assert str(start_review({"a.png": b"scan"}).outcome.error) == finding.said
    assert start_review({"a.txt": "A short text"}).is_open


def test_the_doctor_reports_a_missing_directory_and_leaves_one_probe(root, monkeypatch):
    assert [finding.level for finding in files.check_store()] == ["warning"]
    root.mkdir()
    assert [finding.level for finding in files.check_store() + files.check_store()] == ["ok", "ok"]
    assert len(list_files(root)) == 1
    monkeypatch.setenv(SETTING, f"file://{root}/not/mounted")
    assert [finding.level for finding in files.check_store()] == ["error"]


def test_the_doctor_reports_a_store_that_fails(connect):
    connect.return_value.pipe_file.side_effect = PermissionError("Access Denied")
    (finding,) = files.check_store()
    assert (finding.level, "Access Denied" in finding.said) == ("error", True)


def test_the_doctor_warns_if_unused_uploads_could_not_be_deleted(connect):
    store = connect.return_value
    store.cat_file.side_effect = lambda path, **_: store.pipe_file.call_args.args[1]
    store.rm_file.side_effect = PermissionError("Access Denied")
    (finding,) = files.check_store()
    assert (finding.level, "Cannot delete" in finding.said) == ("warning", True)


def test_the_doctor_says_nothing_without_the_setting():
    assert [*files.check_setting(), *files.check_store()] == []
