"""What the manual of the last release shows keeps working."""

from __future__ import annotations

import re
from collections.abc import Iterator
from inspect import Parameter, Signature, signature

import pytest
from tests.unit.promises import surface

from airflow_handoff.compat.versions import HAS_NATIVE_DAGS

#: Lines of ``public.txt`` that no longer hold, each with the name by which its upgrade step calls it.
#: Empty this when you write ``public.txt`` again.
REMOVED: dict[str, str] = {}
#: How a line begins that says how something in Python is called.
CALL = re.compile(r"[\w.]+(?=\()")


def changes(before: list[str], now: list[str]) -> Iterator[str]:
    """Yield what of *before* a program would miss."""
    calls = {found[0]: line for line in now if (found := CALL.match(line))}
    for line in before:
        if line in now:
            continue
        if not (found := CALL.match(line)) or found[0] not in calls:
            yield f"{line}: is gone"
        else:
            yield from (f"{line}: {what}" for what in _stricter(_parsed(line), _parsed(calls[found[0]])))


def _parsed(line: str) -> Signature:
    names: dict[str, object] = {}
    # Each base hands on what it does not know.
    arguments = re.sub(r"(, \*\*\w+)+\)$", r"\1)", line.partition("(")[2] or ")")
    exec(f"def call({arguments}: ...", names)
    return signature(names["call"])  # type: ignore[arg-type]


def _stricter(before: Signature, now: Signature) -> Iterator[str]:
    was, has = before.parameters, now.parameters
    for index, (name, old) in enumerate(was.items()):
        new = has.get(name)
        if new is None:  # Even with **kwargs, because Airflow raises for unknown operator arguments.
            yield f"takes no {name!r}"
        elif old.kind is Parameter.POSITIONAL_OR_KEYWORD and (
            new.kind is not old.kind or list(has)[index] != name
        ):
            yield f"{name!r} is no longer in place {index + 1}"
        elif old.default is not Parameter.empty and new.default != old.default:
            yield f"{name!r} is {'required' if new.default is Parameter.empty else repr(new.default)}"
    plain = (one for one in has.values() if one.kind not in (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD))
    yield from (
        f"needs {one.name!r}" for one in plain if one.default is Parameter.empty and one.name not in was
    )


@pytest.mark.skipif(not HAS_NATIVE_DAGS, reason="once is enough: with the newest Airflow")
@pytest.mark.slow
def test_nothing_public_is_missing() -> None:
    """Every entry in ``public.txt`` still applies, apart from the listed exceptions."""
    missing = {
        f"{heading}: {what}"
        for heading, lines in surface.promised().items()
        for what in changes(lines, surface.read_current(heading, lines))
    }
    unexpected = sorted(what for what in missing if not what.startswith(tuple(REMOVED)))
    assert not unexpected, "\n".join(["programs written for the last release would miss:", *unexpected])


def test_each_removal_has_an_upgrade_step() -> None:
    """It is a news fragment until the release moves it into the changelog."""
    steps = [file.read_text("utf-8") for file in (surface.ROOT / "newsfragments").glob("*.upgrade.md")]
    newest_version = (surface.ROOT / "CHANGELOG.md").read_text("utf-8").split("\n## ")[1]
    steps += [section for section in newest_version.split("\n### ") if section.startswith("Upgrade steps")]
    assert [name for name in REMOVED.values() if f"`{name}`" not in "".join(steps)] == []


@pytest.mark.skipif(not HAS_NATIVE_DAGS, reason="once is enough: with the newest Airflow")
@pytest.mark.slow
def test_the_manual_decides_what_is_public() -> None:
    """Imports, dotted paths and autodoc members count. A name that only lacks an underscore does not."""
    documented = {
        f"{heading}.{line.partition('(')[0]}"
        for heading, lines in surface.read_documented().items()
        for line in lines
    }
    assert documented >= {
        "airflow_handoff.wire.frames.FrameDecoder",
        "airflow_handoff.coordinators.GoCoordinator",
        "airflow_handoff.operators.hitl.Question.has_digest",
        "airflow_handoff.testing.human.Human.check_all_asked",
    }
    assert "airflow_handoff.testing.human.response_of" not in documented
    assert not any(name.startswith("airflow_handoff.hitl.policy") for name in documented)


@pytest.mark.parametrize(
    ("now", "missed"),
    [
        (["f(a, b=1)"], []),
        (["f(a, b=1, c=2)"], []),
        ([], ["f(a, b=1): is gone"]),
        (["f(a)"], ["f(a, b=1): takes no 'b'"]),
        (["f(a, b)"], ["f(a, b=1): 'b' is required"]),
        (["f(a, b=2)"], ["f(a, b=1): 'b' is 2"]),
        (
            ["f(b=1, *, a)"],
            ["f(a, b=1): 'a' is no longer in place 1", "f(a, b=1): 'b' is no longer in place 2"],
        ),
        (["f(a, b=1, *, c)"], ["f(a, b=1): needs 'c'"]),
    ],
)
def test_incompatible_signature_is_detected(now: list[str], missed: list[str]) -> None:
    """Covers changes that would break or alter an existing call."""
    assert list(changes(["f(a, b=1)"], now)) == missed
