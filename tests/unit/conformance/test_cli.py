"""``handoff conformance`` at the command line."""

from __future__ import annotations

import json
import sys

import pytest
from click.testing import CliRunner
from tests.unit.conformance.miniatures import write_reference

from airflow_handoff.bundles.metadata import BundleMetadata, DagEntry, Sdk
from airflow_handoff.bundles.readers import pack_executable
from airflow_handoff.cli import handoff
from airflow_handoff.conformance.case import load_cases


def run(*arguments):
    """Run the command."""
    return CliRunner().invoke(handoff, ["conformance", *map(str, arguments)])


def test_list_shows_every_case():
    """The cases are listed as text and as JSON."""
    assert run("list").output.splitlines()[-1] == f"{len(load_cases())} cases"
    shown = json.loads(run("list", "--only", "skipped", "--json").output)["cases"]
    names = {case["case"] for case in shown}
    assert names == {
        "states/skipped", "states/skipped-exits-with-zero", "states/skipped-is-no-failure",
        "states/skipped-refused",
    }  # fmt: skip


def test_explain_describes_case_and_task():
    """The file of the case is shown, too."""
    shown = run("explain", "xcom/text").output
    assert "xcom-read-write (MUST)" in shown
    assert "writes it under the key `copy`" in shown
    assert "why: A string" in shown
    assert "$sent: 1234567.89" in run("explain", "xcom/boundary-amount").output
    assert run("explain", "xcom").exit_code == 2


def test_tasks_describes_the_target():
    """The command lists the tasks that an SDK's author must implement."""
    shown = json.loads(run("tasks", "--json").output)
    assert "variable_roundtrip" in shown["tasks"]
    assert shown["tiers"].keys() == shown["tasks"].keys()
    reported = run("tasks").output
    assert "skip  (SHOULD)\n    Skips itself.\n" in reported
    assert "arguments  (schema 2026-10-30)\n" in reported


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["run"], "after `--`"),
        (["run", "--", "/no/such/program"], "build the target first"),
        (["run", "--only", "nothing", "--", sys.executable], "areas are"),
        (["run", "--write-evidence", "--", sys.executable], "requires --manifest"),
        (["run", "--bundle", __file__, "--", sys.executable], "does not include the bundle"),
        (["run", "--env", "A", "--", sys.executable], "NAME=VALUE"),
        (["run", "--only", "xcom", "--known", __file__, "--", sys.executable], "no case matches"),
    ],
)
def test_invalid_usage_exits_with_2(arguments, says):
    """No traceback reaches a user."""
    done = run(*arguments)
    assert done.exit_code == 2
    assert says in done.output


def test_startup_failure_reports_program_output(tmp_path):
    """The output is reported once, and no further process is started."""
    starts = tmp_path / "starts"
    wrong = f"import sys; open({str(starts)!r}, 'a').write('.'); sys.exit('no runtime at all')"
    done = run("run", "--", sys.executable, "-c", wrong)
    assert done.exit_code == 1
    assert done.output.count("no runtime at all") == 2  # the reason, and what was printed
    assert " more for this reason: " in done.output
    assert starts.read_text() == "."


def test_unmatched_known_failure_stops_the_run(tmp_path):
    """Exit code 2 and the line that is wrong, before anything runs."""
    known = tmp_path / "known_failing.txt"
    known.write_text("states/skiped  # no such case\n")
    done = run("run", "--known", known, "--patience", "2", "--", "true")
    assert done.exit_code == 2
    assert "known_failing.txt:1: no case matches 'states/skiped'" in done.output


def test_sdk_version_falls_back_to_bundle(tmp_path):
    """The bundle's version is used if the manifest and build file have none."""
    (tmp_path / "capabilities.yaml").write_text("sdk: zig\nsupervisor_schema_version: '2026-06-16'\n")
    script, bundle = tmp_path / "script", tmp_path / "target"
    script.write_text("#!/bin/sh\nexit 1\n")
    sdk = Sdk(language="zig", version="0.4.0", supervisor_schema_version="2026-06-16")
    pack_executable(
        script, bundle, BundleMetadata(sdk=sdk, dags={"conformance": DagEntry(tasks=("succeed",))})
    )
    manifest = ("--manifest", tmp_path / "capabilities.yaml", "--json")
    only = ("run", "--only", "bundle/names-its-dag")
    assert (
        json.loads(run(*only, *manifest, "--bundle", bundle, "--", bundle).output)["sdk_version"] == "0.4.0"
    )
    for other in ((), ("--bundle", tmp_path / "capabilities.yaml")):
        assert json.loads(run(*only, *manifest, *other, "--", bundle).output)["sdk_version"] == ""


@pytest.mark.parametrize(("name", "remedy"), [("bundle.min.mjs", "put node in front"), ("job", "chmod +x")])
def test_file_that_is_not_executable_gets_its_remedy(tmp_path, name, remedy):
    """It has been built already."""
    (tmp_path / name).touch()
    done = run("run", "--", str(tmp_path / name))
    assert done.exit_code == 2
    assert remedy in done.output


def test_bundle_in_a_class_path_is_moved_without_the_other_entries(tmp_path, monkeypatch):
    """The copy runs in another directory, where a relative entry would be missing."""
    monkeypatch.chdir(tmp_path)
    write_reference(tmp_path)
    script = (
        'IFS=:; set -- $1 "$2" "$3"; '
        f'test "$1" != "{tmp_path}/target.py" -a -f "$2" && exec "$0" "$1" "$3" "$4"'
    )
    command = ["sh", "-c", script, sys.executable, "target.py:beside"]
    done = run("run", "--only", "bundle/runs-elsewhere", "--bundle", "target.py", "--", *command)
    assert done.exit_code == 0, done.output
    assert "1 passed" in done.output
