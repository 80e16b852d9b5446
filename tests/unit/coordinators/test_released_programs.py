"""Programs that were written for a released SDK still receive and return the same values.

``tests/languages/released/<commit>.json`` records what each program reported with the SDK of that commit.
To record a release, add it to ``COMMITS`` and run the ``full`` test, which writes missing files.
"""

from __future__ import annotations

import json
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

import pytest
from tests.unit.sdks import programs

from airflow_handoff._airflow.supervisor.config import SCHEMA_WITH_ARGUMENTS, read_newest_schema_version

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        read_newest_schema_version() < SCHEMA_WITH_ARGUMENTS,
        reason="stub tasks receive arguments from Airflow 3.4 on",
    ),
]

ROOT = Path(__file__).resolve().parents[3]
FOLDER = programs.SOURCES / "released"
COMMITS = ("769aa2f", "d1a843a", "71488e8")
LANGUAGES = ("go", "rust", "python")


def stored(name: str, version: int, data: Any) -> dict[str, Any]:
    """Return a Python object as Airflow stores it."""
    return {"__classname__": name, "__version__": version, "__data__": data}


UTC = stored("builtins.tuple", 1, ["UTC", "pendulum.tz.timezone.FixedTimezone", 1, True])
XCOMS = {
    "null": None,
    "true": True,
    "integer": 7,
    "large": 2**53 + 1,
    "whole": 2.0,
    "fraction": 1.5,
    "text": "é",
    "list": [1, 2],
    "record": {"amount": 420, "note": "paid"},
    "record_with_null": {"amount": 420, "note": None},
    "record_with_underscore": {"amount": 420, "_note": "private"},
    "python_datetime": stored("datetime.datetime", 2, {"timestamp": 1.8e9, "tz": UTC}),
    "python_date": stored("datetime.date", 2, "2027-01-15"),
    "python_timedelta": stored("datetime.timedelta", 2, 90.0),
    "python_decimal": stored("decimal.Decimal", 1, 19.99),
    "python_tuple": stored("builtins.tuple", 1, [1, 2]),
    "python_dataclass": stored("shop.Order", 0, {"amount": 420, "note": "paid"}),
}
ARGUMENTS = {"anything": [7, 1.5, None, "é"], "order": XCOMS["record"]}
#: The documented changes by language: the affected results, the first release that has the change (None if
#: it is unreleased), and a quote from the SDK's upgrade notes.
CHANGES: dict[str, list[tuple[str, str | None, str]]] = {
    "go": [
        ("read python_* as [!X]*", "71488e8", "decode Python objects"),
        ("read large as *", "71488e8", "An integer above 2^53"),
        ("read list as array", "71488e8", "an array of another length"),
        ("read record_with_underscore as struct", "71488e8", "ignores underscores"),
        ("write nil field", "71488e8", "Nil slices and maps are stored as"),
        ("write whole field", "71488e8", "stays a float"),
    ],
    "rust": [
        ("read python_* as json", "71488e8", "including `serde_json::Value`"),
        ("read large as f64", "71488e8", "An integer above 2^53"),
        ("write float32", None, "with its shortest digits"),
    ],
    "python": [("read python_* as pull", "71488e8", "decode=False")],
}


def report(stage: Any, command: list[str], *tasks: str) -> dict[str, str]:
    """Run tasks under the coordinator, and return their results by name. Failed reads are absent."""
    from airflow_handoff.coordinators.base import SubprocessCoordinator
    from airflow_handoff.coordinators.launch import Launch

    class Coordinator(SubprocessCoordinator):
        def launch(self, what: Any, **kwargs: Any) -> Launch:
            return Launch(command=command, schema_version=SCHEMA_WITH_ARGUMENTS)

    def serve(method: str, path: str) -> None:
        if method == "GET" and path.endswith("/return_value"):
            stage.api.xcoms["return_value"] = XCOMS[path.split("/")[-2]]

    stage.api.on_call, stage.api.variables["names"], results = serve, " ".join(XCOMS), {}
    bindings = [{"name": name, "kind": "literal", "value": value} for name, value in ARGUMENTS.items()]
    for task in tasks:
        stage.api.arg_bindings = bindings if task == "bind" else None
        result = stage.run(Coordinator(), task_id=task)
        assert result.state == "success", result.text
        for name, value in stage.api.xcoms["return_value"].items():
            results[f"{task} {name}"] = json.dumps(value, sort_keys=True) if task == "write" else value
    return dict(sorted(results.items()))


def recorded(commit: str, language: str) -> dict[str, str]:
    """Return what a program reported with a released SDK."""
    return json.loads((FOLDER / f"{commit}.{language}.json").read_text(encoding="utf-8"))


@pytest.mark.parametrize("language", LANGUAGES)
def test_same_values_with_the_current_sdk(stage: Any, tmp_path: Path, language: str) -> None:
    """A read that used to fail may succeed now. Every listed change occurs and is documented."""
    now = report(stage, programs.build(language, "released", tmp_path), "read", "write", "bind")
    for commit in COMMITS:
        before = recorded(commit, language)
        changed = {name: (value, now.get(name)) for name, value in before.items() if now.get(name) != value}
        for pattern, since, _ in CHANGES[language]:
            if since is None or COMMITS.index(commit) < COMMITS.index(since):
                matching = [name for name in changed if fnmatchcase(name, pattern)]
                assert matching, f"{pattern} is unchanged since {commit}"
                changed = {name: pair for name, pair in changed.items() if name not in matching}
        assert not changed, "\n".join([f"changed since {commit}:", *map(str, changed.items())])
    readme = (ROOT / "sdks" / language / "README.md").read_text(encoding="utf-8")
    notes = " ".join(readme.partition("## Upgrade notes")[2].split())
    assert [quote for _, _, quote in CHANGES[language] if quote not in notes] == []


@pytest.mark.parametrize(("language", "form"), [("go", "XCom"), ("rust", "json")])
def test_an_untyped_decimal_with_trailing_zeros_is_still_a_number(
    stage, tmp_path, monkeypatch, language, form
):
    """``@task.approval`` stores the digits as a string, where 71488e8 stored a float."""
    monkeypatch.setitem(XCOMS, "python_decimal", stored("decimal.Decimal", 1, "19.990"))
    now = report(stage, programs.build(language, "released", tmp_path), "read")
    name = f"read python_decimal as {form}"
    assert now[name] == recorded("71488e8", language)[name]


def test_python_can_read_undecoded_values(stage: Any, tmp_path: Path) -> None:
    """With ``decode=False``, the result is the stored JSON."""
    now = report(stage, programs.build("python", "released", tmp_path), "read_undecoded")
    assert now == {f"read_undecoded {name} as pull": repr(value) for name, value in XCOMS.items()}


@pytest.mark.full
@pytest.mark.parametrize("commit", COMMITS)
@pytest.mark.parametrize("language", LANGUAGES)
def test_same_values_without_a_rebuild(stage: Any, tmp_path: Path, language: str, commit: str) -> None:
    """A program that is built with an SDK from the Git history runs under the current coordinator."""
    sdk = programs.extract_sdk(language, commit, tmp_path)
    binds = (language, commit) != ("go", "769aa2f")
    command = programs.build(language, "released", tmp_path, sdk, omit=() if binds else ("arguments.go",))
    results = report(stage, command, "read", "write", *["bind"] * binds)
    if not (path := FOLDER / f"{commit}.{language}.json").exists():
        path.write_text(json.dumps(results, indent=0, ensure_ascii=False) + "\n", encoding="utf-8")
    assert results == recorded(commit, language)
