"""Manifests in the format of Airflow 3.4, in earlier formats, and in formats that do not exist yet."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import jsonschema
import pytest
import yaml
from click.testing import CliRunner
from tests.unit.capabilities.samples import DATA

from airflow_handoff._scaffold.language import build_scaffold_files
from airflow_handoff.capabilities import dimensions
from airflow_handoff.capabilities.cli import capabilities
from airflow_handoff.capabilities.manifest import build_json_schema
from airflow_handoff.capabilities.modes import group_by_entry_and_mode
from airflow_handoff.capabilities.names import find_intended_name
from airflow_handoff.conformance.case import load_cases, select_cases
from airflow_handoff.conformance.session import read_manifest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]
RELEASED = ROOT / "docs/language-sdks/airflow-sdks"
GO = (RELEASED / "go.yaml").read_text()
NAMES = list(group_by_entry_and_mode(dimensions.load_known_dimensions().by_any_name))


@pytest.fixture(autouse=True)
def empty_project(tmp_path, monkeypatch):
    """Work where no configuration applies."""
    monkeypatch.chdir(tmp_path)


def run(*arguments):
    """Run ``handoff capabilities``."""
    return CliRunner().invoke(capabilities, list(map(str, arguments)))


def check(text):
    """Check a manifest that may lack ``dag-params``, and return the exit code, errors and warnings."""
    Path("new.yaml").write_text(text)
    result = run("check", "new.yaml", "--without-evidence", "--unmet", "dag-params", "--json")
    found = json.loads(result.output)
    return result.exit_code, found["findings"], found["warnings"]


def rows(*manifests):
    """Return the tier and marks in each row of a matrix."""
    result = run("matrix", *manifests, "--style", "compact")
    assert result.exit_code == 0, result.output
    cells = [line.strip("| ").split(" | ") for line in result.output.splitlines() if line.startswith("| `")]
    return {name.strip("`"): rest for name, *rest in cells}


def declared(text):
    """Return whether each dimension of a manifest is supported."""
    data = yaml.safe_load(text)
    found = {}
    for name, entry in {**data["states"], **data["capabilities"]}.items():
        modes = {name: entry} if "supported" in entry else {f"{name}.{mode}": entry[mode] for mode in entry}
        found |= {flat: fields["supported"] for flat, fields in modes.items()}
    return found


@pytest.mark.parametrize("sdk", ["go", "java", "ts"])
def test_released_manifest_lacks_one_must_and_renders(sdk):
    """The table has exactly the manifest's entries."""
    path = RELEASED / f"{sdk}.yaml"
    (finding,) = json.loads(run("check", path, "--without-evidence", "--json").output)["findings"]
    assert (finding["rule"], finding["message"].split("`")[1]) == ("must-not-met", "dag-params")
    assert check(path.read_text()) == (0, [], [])
    jsonschema.validate(yaml.safe_load(path.read_text()), build_json_schema())
    claimed = {name: cells[1] in ("?", "✓", "✗") for name, cells in rows(path).items()}
    assert claimed == declared(path.read_text())


def test_our_manifests_and_new_ones_have_the_entries_of_airflows():
    """Airflow's validator requires exactly these."""
    texts = [path.read_text() for path in ROOT.glob("sdks/*/capabilities.yaml")]
    for text in (*texts, build_scaffold_files("zig")[0].text):
        assert declared(text).keys() == declared(GO).keys()


@pytest.mark.parametrize(
    ("entry", "row", "tier"),
    [
        ("custom-xcom-backend: {supported: true, since: 3.5.0}", "custom-xcom-backend", "MAY"),
        ("timetable: {supported: true}", "timetable", "MAY"),
        ("setup-teardown: {supported: true}", "setup-teardown", "MAY"),
        ("task-test: {supported: true}", "task-test", "SHOULD"),
        (
            "dag-result: {dag-definition: {supported: true}, stub-task-handler: {supported: true}}",
            "dag-result.stub-task-handler",
            "MAY",
        ),
    ],
)
def test_dimension_of_the_next_airflow_is_known(entry, row, tier):
    """A manifest can declare it, and others need not."""
    assert check(f"{GO}  {entry}\n") == (0, [], [])
    shown_tier, *marks = rows("new.yaml", RELEASED / "java.yaml")[row]
    assert (shown_tier.startswith(tier), marks) == (True, ["?", "○"])


def test_matrix_mixes_formats():
    """Renamed dimensions share a row under the newest name, and a replaced one keeps its own."""
    older = DATA / "java-first-generation.json", DATA / "ts-third-generation.yaml"
    found = rows(*older, RELEASED / "go.yaml")
    assert found["dag-definition-authoring"] == ["SHOULD", "—", "?", "?"]
    assert found["mapped-tasks.stub-task-handler"] == ["MAY", "○", "—", "—"]
    assert found["branching"] == ["SHOULD †", "n/a", "○", "○"]
    assert found.keys() == {*declared(GO), "branching"}
    assert "native-dag-authoring" in rows(*older)


def test_renaming_entries_keeps_the_evidence_and_changes_no_capability():
    """The files are those of Handoff's Go SDK before and after it used the format of Airflow 3.4."""
    shutil.copy(DATA / "handoff-go-renamed.yaml", "go.yaml")
    shutil.copy(DATA / "handoff-go.evidence.json", "go.evidence.json")
    assert run("check", "go.yaml", DATA / "handoff-go.yaml").output == "2 manifests checked: 0 errors.\n"
    changes = json.loads(run("diff", DATA / "handoff-go.yaml", "go.yaml", "--json").output)["changes"]
    assert {change["kind"] for change in changes} == {"declared"}


def test_branching_cases_count_for_its_replacement():
    """Otherwise they could fail unnoticed once a manifest omits ``branching``."""
    (case,) = select_cases(load_cases(), ["dags/chooses"])
    assert (
        case.convert_to_format(read_manifest(RELEASED / "go.yaml").dimensions).proves == "if-else-branching"
    )
    assert case.convert_to_format(read_manifest(DATA / "go.yaml").dimensions).proves == "branching"
    assert case in select_cases(load_cases(), ["if-else-branching"])
    assert select_cases(load_cases(), ["mapped-tasks"]) == select_cases(
        load_cases(), ["dynamic-task-mapping"]
    )


def test_must_of_the_format_cannot_be_omitted():
    """Only manifests in earlier formats may predate it."""
    data = yaml.safe_load(GO)
    del data["capabilities"]["dag-args"]
    assert [error["rule"] for error in check(yaml.safe_dump(data))[1]] == ["must-not-met"]


def test_name_from_an_earlier_format_is_a_warning():
    """The claim still counts."""
    code, _, (warning,) = check(GO.replace("dag-definition-authoring", "native-dag-authoring"))
    assert (code, warning["rule"]) == (0, "outdated-name")
    assert "dag-definition-authoring" in warning["write"]
    assert rows("new.yaml")["dag-definition-authoring"] == ["SHOULD", "?"]


@pytest.mark.parametrize(
    ("entry", "row"),
    [
        ("dag-tags: {supported: true}", "dag-tags"),
        ("asset-event-write: {supported: true}", "asset-event-write"),
        ("deadlines: {dag-definition: {supported: true}}", "deadlines.dag-definition"),
        ("  sensor: {supported: true}", "task-callbacks.sensor"),
    ],
)
def test_unknown_dimension_is_a_warning_and_a_row(entry, row):
    """Other SDKs show it as undeclared."""
    code, errors, (warning,) = check(f"{GO}  {entry}\n")
    assert (code, errors, warning["rule"]) == (0, [], "unknown-dimension")
    assert rows("new.yaml", DATA / "java.yaml")[row] == ["unknown", "?", "○"]


@pytest.mark.parametrize(
    ("entry", "fix"),
    [
        ("dag-tset: {supported: true}", "`dag-test:`"),
        ("maped-tasks: {dag-definition: {supported: true}}", "`mapped-tasks:`"),
        ("  stub-task-handlers: {supported: true}", "`stub-task-handler:`"),
        ("  stub: {supported: true}", "stub-task-handler: {"),
        ("  native: {supported: true}", "dag-definition: {"),
        ("native-dag-authoring: {supported: true}", "Remove one"),
        ("'a` | <b>': {supported: true}", "lowercase"),
        ("deadlines: {supported: 'yes'}", "without quotes"),
    ],
)
def test_mistake_is_an_error_and_not_a_row(entry, fix):
    """The error says what to write."""
    code, (error,), _ = check(f"{GO}  {entry}\n")
    assert code == 1
    assert fix in error["write"]
    assert rows("new.yaml").keys() == declared(GO).keys()


def test_new_name_that_resembles_a_known_one_can_be_accepted():
    """The error names the setting, which turns it into a warning and a row."""
    _, errors, _ = check(GO.replace("dag-args:", "dag-tags:"))
    assert any("add 'dag-tags' to `new_dimensions`" in error["write"] for error in errors)
    Path("handoff.toml").write_text('sdks = [{manifest = "new.yaml", new_dimensions = ["dag-tags"]}]')
    _, errors, warnings = check(Path("new.yaml").read_text())
    assert [one["rule"] for one in errors] == ["must-not-met"]
    assert [one["rule"] for one in warnings] == ["unknown-dimension"]
    assert "dag-tags" in rows("new.yaml")


@pytest.mark.parametrize("name", NAMES)
def test_one_wrong_character_is_a_misspelling_but_a_related_dimension_is_not(name):
    """No name that Airflow has chosen would have been refused when it was new."""
    for at in range(len(name)):
        start, end = name[:at], name[at + 1 :]
        swapped = start + end[:1] + name[at] + end[1:]
        for typo in {start + end, f"{start}q{end}", f"{start}q{name[at:]}", swapped} - {name}:
            assert find_intended_name(typo, NAMES, ()) == name, typo
    others = [other for other in NAMES if other != name]
    assert find_intended_name(name, others, others) is None


def test_next_format_needs_only_data(monkeypatch):
    """It renames the gate and a mode, and adds a group with a MUST."""
    data = yaml.safe_load(Path(dimensions.__file__).with_name("dimensions.yaml").read_text())
    data["revisions"].append("3.6")
    data["runtime"]["calendar"] = {"tier": "MUST", "since": "3.6", "means": "Use a calendar"}
    data["formats"]["3.6"] = {
        "groups": {**data["formats"]["3.4"]["groups"], "scheduling": "Scheduling"},
        "changes": {
            "native-dag-authoring": {"name": "authoring"},
            "dynamic-task-mapping.stub": {"name": "mapped-tasks.handler"},
            "calendar": {"group": "scheduling"},
        },
    }
    manifest = yaml.safe_load(GO.replace("dag-definition-authoring", "authoring"))
    modes = manifest["capabilities"]["mapped-tasks"]
    modes["handler"] = modes.pop("stub-task-handler")
    dimensions.load_known_dimensions.cache_clear()
    monkeypatch.setattr(
        dimensions, "load_yaml", lambda text: data if "formats:" in text else yaml.safe_load(text)
    )
    try:
        assert check(GO) == (0, [], [])
        assert ["calendar" in error["message"] for error in check(yaml.safe_dump(manifest))[1]] == [True]
        assert check(
            yaml.safe_dump(manifest).replace(
                "capabilities:\n", "capabilities:\n  calendar: {supported: true}\n"
            )
        ) == (0, [], [])
        found = rows(DATA / "ts-third-generation.yaml", RELEASED / "java.yaml", "new.yaml")
    finally:
        dimensions.load_known_dimensions.cache_clear()
    assert found["authoring"] == ["SHOULD", "?", "?", "?"]
    assert found["mapped-tasks.handler"] == ["MAY", "—", "—", "—"]
    assert list(found.items())[-1] == ("calendar", ["MUST", "○", "○", "?"])


def test_sdks_with_the_same_name_can_share_a_matrix():
    """One gets another name, and only that one is exempt from evidence."""
    shutil.copy(DATA / "handoff-go.yaml", "ours.yaml")
    shutil.copy(RELEASED / "go.yaml", "theirs.yaml")
    Path("handoff.toml").write_text(
        'sdks = ["ours.yaml", {manifest = "theirs.yaml", name = "airflow-go", require_evidence = false, '
        'unmet = ["dag-params"]}]'
    )
    assert "| go | airflow-go |" in run("matrix").output
    assert {finding["path"] for finding in json.loads(run("check", "--json").output)["findings"]} == {
        "ours.yaml"
    }


@pytest.mark.parametrize(
    ("more", "limit"),
    [
        ("#" * 2**20, "bytes"),
        ("".join(f"  d{n}: 1\n" for n in range(5000)), "keys"),
        ("  d: 1\n" * 5000, "keys"),
    ],
    ids=["long", "many keys", "repeated keys"],
)
def test_oversized_manifest_is_refused(more, limit):
    """It is refused before the rules run."""
    code, (error,), _ = check(GO + more)
    assert (code, error["rule"], error["message"].split()[-1]) == (1, "unreadable-manifest", limit)
