"""Programs that were built with a released SDK still receive and return the same values.

``tests/languages/released/<commit>.json`` records what each program reported with the SDK of that commit.
To record a release, add it to ``COMMITS`` and run the ``full`` test, which writes missing files.
The Go program uses names of those SDKs that the current one does not have.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from tests.unit.sdks import programs

from airflow_handoff._supervisor.config import SCHEMA_WITH_ARGUMENTS, read_newest_schema_version

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        read_newest_schema_version() < SCHEMA_WITH_ARGUMENTS,
        reason="stub tasks receive arguments from Airflow 3.4 on",
    ),
]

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


def test_an_untyped_decimal_with_trailing_zeros_is_still_a_number(stage, tmp_path, monkeypatch):
    """``@task.approval`` stores the digits as a string, where 71488e8 stored a float."""
    monkeypatch.setitem(XCOMS, "python_decimal", stored("decimal.Decimal", 1, "19.990"))
    now = report(stage, programs.build("rust", "released", tmp_path), "read")
    name = "read python_decimal as json"
    assert now[name] == recorded("71488e8", "rust")[name]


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
