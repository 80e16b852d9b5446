"""``handoff bundle``: pack, inspect, verify, list, index."""

from __future__ import annotations

import base64
import errno
import io
import json
import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import jsonschema
import pytest
import yaml
from click.testing import CliRunner
from tests.unit.bundles.artifacts import executable, jar, layout_bundle
from tests.unit.bundles.damaged import broken, flip, tail

from airflow_handoff.bundles import readers
from airflow_handoff.bundles.index import BundleIndex
from airflow_handoff.bundles.metadata import BundleMetadata, Sdk
from airflow_handoff.bundles.schema import load_manifest_schema
from airflow_handoff.bundles.shipped import INDEX_FILE_NAME
from airflow_handoff.cli import handoff

MANIFEST = """
sdk: {language: c, version: "1.0", supervisor_schema_version: "2026-06-16"}
dags: {sales: {tasks: [load, report], task_options: {load: {execution_timeout: 90}}}}
"""


@pytest.fixture(autouse=True)
def _cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture
def program(tmp_path):
    """A program, its manifest and its source."""
    (tmp_path / "program").write_text("#!/bin/sh\nexit 0\n")
    (tmp_path / "m.yaml").write_text(MANIFEST)
    (tmp_path / "main.c").write_text("int main;\n")
    return tmp_path


def run(*words, code=0):
    """Run the command and return what it printed; the exit code must be *code*."""
    done = CliRunner().invoke(handoff, ["bundle", *map(str, words)])
    assert done.exit_code == code, (done.output, done.exception)
    assert "Traceback" not in done.output
    return done.output


def pack(folder: Path, *more, out="out/sales", code=0):
    """Pack the program."""
    return run(
        "pack", folder / "program", "--metadata", folder / "m.yaml", "-o", folder / out, *more, code=code
    )


def test_packed_script_exits_before_manifest(program):
    """The packer adds an end marker, or reports that it cannot."""
    (program / "program").write_text("#!/bin/sh\necho done\n")
    pack(program)
    done = subprocess.run([program / "out" / "sales"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "done\n", "")
    (program / "program").write_text("#!/usr/bin/lua\nprint('done')\n")
    assert "appended manifest" in pack(program, out="lua")


def test_packing_is_reproducible_and_executable(program):
    """The same input gives the same bytes; the result can be executed and read."""
    pack(program, "--source", program / "main.c")
    pack(program, "--source", program / "main.c", out="again")
    made = program / "out" / "sales"
    assert made.read_bytes() == (program / "again").read_bytes()
    assert os.access(made, os.X_OK)
    shown = json.loads(run("inspect", made, "--json"))
    assert shown["kind"] == "executable"
    assert shown["manifest"]["source"] == "main.c"
    assert sorted(shown["digests"]) == ["binary", "manifest", "source"]
    assert "supervisor_schema_version: '2026-06-16'" in run("inspect", made)


def test_airflow_finds_packed_bundle(program):
    """Airflow's coordinator finds the bundle by Dag ID."""
    stock = pytest.importorskip("airflow.sdk.coordinators.executable.coordinator", exc_type=ImportError)
    pack(program)
    found = stock._Bundle.find([program / "out"], "sales")
    assert str(program / "out" / "sales") in str(found)


@pytest.mark.parametrize(
    ("manifest", "said"),
    [
        (MANIFEST.replace('"2026-06-16"', "2026-06-16"), 'put it in quotes: "2026-06-16"'),
        (MANIFEST.replace('"1.0"', "1.0"), 'put it in quotes: "1.0"'),
        (MANIFEST.replace("[load,", "[yes,"), "(got true); put it in quotes"),
        (MANIFEST.replace("[load, report]", "load"), "tasks: expected a list, got 'load'"),
        ("sdk: {supervisor_schema_version: a}\ndags: {d: {task: [load]}}", "did you mean 'tasks'?"),
        ("sdk: {supervisor_schema_version: '2026-06-16'}\ndags:\n", "dags: declares no Dags; list them"),
        ("sdk: {supervisor_schema_version: '2026-06-16'}\ndag: {a: [b]}\n", "dags: is missing; is 'dag'"),
        ("sdk: {supervisor_schema_version: new}\ndags: {a: [b]}\n", "does not match"),
        ("sdk: {supervisor_schema_version: '2026-06-16'}\ndags: {a: 3}\n", "list of task ids"),
        ("", "got nothing"),
        ("a: [", "is not YAML"),
        (MANIFEST.replace("{load: {e", "{lod: {e"), "has no task 'lod'; did you mean 'load'?"),
        (
            MANIFEST.replace(": 90", ': "5m"'),
            "got '5m'",
        ),
    ],
)
def test_invalid_manifest(program, manifest, said):
    """The error has a location and a fix, and nothing is written."""
    (program / "m.yaml").write_text(manifest)
    assert said in pack(program, code=2)
    assert not (program / "out").exists()


#: What Airflow's published schema of a manifest requires, in every version of it so far.
REQUIRED = {
    "required": ["airflow_bundle_metadata_version", "sdk", "source", "dags"],
    "properties": {
        "airflow_bundle_metadata_version": {"type": "string", "pattern": r"^\d+\.\d+(\.\d+)?$"},
        "sdk": {
            "required": ["language", "version", "supervisor_schema_version"],
            "properties": {
                "language": {"type": "string", "pattern": r"^[a-z][a-z0-9_+.\-]*$"},
                "version": {"type": "string", "minLength": 1},
                "supervisor_schema_version": {"type": "string", "pattern": r"^\d{4}-\d\d-\d\d$"},
            },
        },
        "source": {"type": "string", "minLength": 1},
        "dags": {
            "additionalProperties": {
                "required": ["tasks"],
                "properties": {"tasks": {"type": "array", "items": {"type": "string"}}},
            }
        },
    },
}


@pytest.mark.parametrize(
    "manifest",
    [
        MANIFEST,
        "sdk: {supervisor_schema_version: '2026-06-16'}\ndags: {a: []}\n",
        "sdk: {supervisor_schema_version: '2026-06-16', language: Rust}\ndags: {a: {}}\n",
    ],
)
def test_packed_manifest_schema(program, manifest):
    """Even a minimal manifest is valid for both Airflow and Handoff after packing."""
    (program / "m.yaml").write_text(manifest)
    pack(program)
    text = (program / "out" / "sales").read_bytes()[:-64].partition(b"exit 0\n")[2]
    for schema in (REQUIRED, load_manifest_schema()):
        jsonschema.validate(yaml.safe_load(text), schema)


def test_surrogate_pairs_in_json(program):
    """Surrogate pairs are decoded, and a lone surrogate is an error."""
    written = {**yaml.safe_load(MANIFEST), "source": "\N{GRINNING FACE}.c"}
    (program / "m.yaml").write_text(json.dumps(written))
    assert r"\ud83d\ude00" in (program / "m.yaml").read_text()
    pack(program)
    assert json.loads(run("inspect", program / "out" / "sales", "--json"))["manifest"]["source"] == "😀.c"
    script = program / "job.py"
    script.write_text(f"# airflowMetadata={json.dumps(written)}\n")
    assert json.loads(run("inspect", script, "--json"))["manifest"]["source"] == "😀.c"
    (program / "m.yaml").write_text(json.dumps(written).replace(r"\ude00", ""))
    assert "invalid Unicode character" in pack(program, "--force", code=2)


@pytest.mark.parametrize(
    ("manifest", "said"),
    [
        (MANIFEST + "sorce: main.c\n", "'sorce' is ignored; did you mean 'source'?"),
        (
            MANIFEST.replace("task_o", "tasks_o"),
            "'tasks_options' of sales is ignored; did you",
        ),
        (
            MANIFEST.replace("execution_t", "t"),
            "'timeout' of sales.load is ignored; did you mean",
        ),
    ],
)
def test_unknown_key_is_reported(program, manifest, said):
    """The key is not packed and a correction is suggested, also for UTF-16 input."""
    (program / "m.yaml").write_text(manifest, encoding="utf-16")
    assert said in pack(program)


def test_existing_output(program):
    """The file is overwritten only with --force."""
    pack(program)
    before = (program / "out" / "sales").stat().st_ino
    assert "--force" in pack(program, code=2)
    assert (program / "out" / "sales").stat().st_ino == before
    pack(program, "--force")
    assert "would be overwritten" in pack(program, "--force", out="m.yaml", code=2)


def test_invalid_program_or_output(program):
    """Covers a missing shebang, a missing file and a directory as the output."""
    (program / "program").write_text("hello")
    assert "not a program" in pack(program, code=2)
    (program / "program").unlink()
    assert "cannot be read: No such file" in pack(program, code=2)
    (program / "program").write_text("#!/bin/sh\n")
    assert "directory" in pack(program, out=".", code=2)


def test_full_disk_leaves_no_partial_file(program, monkeypatch):
    """The error includes the cause."""

    def full(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(readers.shutil, "copyfileobj", full)
    assert "No space left on device" in pack(program, code=2)
    assert list((program / "out").iterdir()) == []


CRAMPED = """
import resource, sys
resource.setrlimit(resource.RLIMIT_FSIZE, (65536, 65536))  # as on a disk with that much left
from airflow_handoff.cli import handoff
handoff(["bundle", *sys.argv[1:]])
"""


def test_file_size_limit(program):
    """The operating system fails the write partway through."""
    (program / "program").write_bytes(b"#!/bin/sh\nexit 0\n" + bytes(200_000))
    words = ["pack", program / "program", "--metadata", program / "m.yaml", "-o", program / "out" / "sales"]
    done = subprocess.run(
        [sys.executable, "-c", CRAMPED, *map(str, words)], capture_output=True, text=True, check=False
    )
    assert done.returncode == 2
    assert "File too large" in done.stderr
    assert "Traceback" not in done.stderr
    assert list((program / "out").iterdir()) == []


def replace(old, new):
    """Replace bytes by as many others."""

    def do(data):
        data[:] = bytes(data).replace(old, new)

    return do


@pytest.mark.parametrize(
    ("how", "rule"),
    [
        (flip(3), "binary-digest"),
        (replace(b"- two", b"- twa"), "manifest-seal"),
        (replace(b"# manifest-sha256: ", b"# manifest-removed:"), "manifest-seal"),
        (replace(b"int main;", b"int mean;"), "source-digest"),
        (replace(b"\ndags:", b"\nd gs:"), "manifest-valid"),
        (tail(8, 2), "footer-version"),
        (tail(44, 7), "reserved-zero"),
        (tail(0, 1 << 30), "regions-inside"),
    ],
)
def test_verify_names_failed_rule(tmp_path, how, rule):
    """Rules that pass are listed too."""
    path = broken(tmp_path, how)
    rows = json.loads(run("verify", path, "--json", code=1))
    verdicts = {one["rule"]: one["kept"] for one in rows[0]["rules"]}
    assert verdicts[rule] is False
    assert verdicts["execute-bit"] is True
    assert f"{rule} " in run("verify", path, code=1)


YAML = yaml.safe_dump(
    {"sdk": {"language": "x", "supervisor_schema_version": "2026-06-16"}, "dags": {"d": {"tasks": ["t"]}}}
).encode()
LAYOUT = layout_bundle(yaml.safe_load(YAML), {"main.ts": b"let a;"}, b"run();\n")
LINE = b"//# airflowMetadata="


def zipped(manifest: bytes) -> bytes:
    """Return a Python archive with a fixed timestamp, because test IDs include its bytes."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        archive.writestr(zipfile.ZipInfo(readers.ARCHIVE_MANIFEST), manifest)
    return buffer.getvalue()


@pytest.mark.parametrize(
    ("name", "content", "broken"),
    [
        ("b.mjs", LINE + base64.b64encode(YAML) + b"\nrun();", None),
        ("b.mjs", LINE + b"%%%\nrun();", "manifest-base64"),
        ("b.mjs", LINE + b"x" * (1 << 20) + b"\n", "line-length"),
        ("b.mjs", LINE + base64.b64encode(b"[1]") + b"\n", "manifest-valid"),
        ("b.min.mjs", LAYOUT, None),
        ("b.min.mjs", LAYOUT.replace(b"run();", b"ran();"), "code-digest"),
        ("b.min.mjs", LAYOUT.replace(b"let a;", b"let b;"), "source main.ts-digest"),
        ("b.min.mjs", LAYOUT + b"more();", "regions-cover"),
        ("b.min.mjs", LAYOUT.replace(b'"code"', b'"cude"', 1), "layout-valid"),
        ("b.min.mjs", LAYOUT.replace(b"\n" + LINE, b"\n//#                 ", 1), "manifest-place"),
        ("b.py", b"# airflowMetadata=" + base64.b64encode(YAML) + b"\n", None),
        ("b.py", b"# airflowMetadata=%%%\n", "manifest-base64"),
        ("b.pyz", zipped(YAML), None),
        ("b.pyz", zipped(b"[1]"), "manifest-valid"),
        ("b.pyz", zipped(YAML)[:40], "archive-readable"),
        ("b.jar", jar({"Main-Class": "a.B"}), None),
        ("b.jar", jar({"Main-Class": "a.B"})[:60], "archive-readable"),
    ],
)
def test_verify_bundles_without_footer(tmp_path, name, content, broken):
    """Rules before the failed one pass, and later ones are unknown."""
    (tmp_path / name).write_bytes(content)
    rows = json.loads(run("verify", tmp_path / name, "--json", code=0 if broken is None else 1))
    rules = [(one["rule"], one["kept"]) for one in rows[0]["rules"]]
    if broken is None:
        assert rules
        assert {kept for _, kept in rules} == {True}
        return
    place = [rule for rule, _ in rules].index(broken)
    assert [kept for _, kept in rules] == [True] * place + [False] + [None] * (len(rules) - place - 1)


def test_verify_checks_execute_bit(tmp_path):
    """An otherwise valid bundle fails only this rule."""
    path = executable(tmp_path / "b", "sales")
    assert "BROKEN" not in run("verify", path)
    path.chmod(0o644)
    out = run("verify", path, code=1)
    assert "execute-bit       FAILED: chmod +x" in out
    assert out.count("FAILED") == 1


def test_file_is_not_a_bundle(tmp_path):
    """Other file types are reported as such."""
    (tmp_path / "x.txt").write_text("x" * 100)
    assert "not a bundle" in run("verify", tmp_path / "x.txt", code=2)
    assert "not a bundle" in run("inspect", tmp_path / "x.txt", code=2)
    assert "cannot be read: No such file" in run("verify", tmp_path / "none", code=2)


def test_list_bundles(tmp_path):
    """The output has each Dag's bundle, rejected files and duplicates."""
    executable(tmp_path / "root" / "a", "sales")
    out = run("list", tmp_path / "root")
    assert f"sales (one, two)  executable  {tmp_path}/root/a" in out
    executable(tmp_path / "root" / "b", "sales", "mail")
    out = run("list", tmp_path / "root", code=1)
    assert "CONFLICT" in out
    assert "mail (one, two)" in out
    (tmp_path / "root" / "b").write_bytes(b"?" + (tmp_path / "root" / "b").read_bytes()[1:])
    rows = json.loads(run("list", tmp_path / "root", "--json", code=1))
    assert [row["dag_id"] for row in rows["dags"]] == ["sales"]
    assert "SHA-256" in rows["rejected"][0]
    assert "does not exist" in run("list", tmp_path / "none", code=2)
    (tmp_path / "empty").mkdir()
    assert "No bundles" in run("list", tmp_path / "empty")


def test_prebuilt_index(tmp_path, monkeypatch):
    """The index stays valid in a copy of the folder, and only changed bundles are read."""
    root, image = tmp_path / "root", tmp_path / "image"
    executable(root / "a", "sales")
    assert "1 executable" in run("index", root)
    shutil.copytree(root, image)
    read = []

    def reader(path):
        read.append(path.name)
        return readers.read_executable(path)

    index = BundleIndex([image], reader, "executable", cache_dir=tmp_path / "none")
    assert index.find("sales").path == image / "a"
    assert read == [INDEX_FILE_NAME]
    os.utime(image / "a", (1, 1))
    index.find("sales")
    assert "a" in read


def test_index_writable_by_others(tmp_path):
    """The index is ignored."""
    root = tmp_path / "root"
    executable(root / "a", "sales")
    run("index", root)
    (root / INDEX_FILE_NAME).chmod(0o666)
    read = []

    def reader(path):
        read.append(path.name)
        return readers.read_executable(path)

    BundleIndex([root], reader, "executable", cache_dir=tmp_path / "none").find("sales")
    assert "a" in read


def test_published_schema(program):
    """The schema is valid and accepts packed manifests."""
    schema = json.loads(run("schema"))
    assert schema == load_manifest_schema()
    jsonschema.Draft202012Validator.check_schema(schema)
    jsonschema.validate(yaml.safe_load(MANIFEST), schema)


def test_bundle_with_only_native_dags_is_listed(program):
    """The manifest that Airflow's Go SDK writes has only the Dags of stubs."""
    sdk = Sdk(language="go", version="1", supervisor_schema_version="2026-10-30")
    bundle = program / "root" / "native"
    readers.pack_executable(program / "program", bundle, BundleMetadata(sdk=sdk))
    assert run("list", program / "root") == f"only native Dags  {bundle}\n"
