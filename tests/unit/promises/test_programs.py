"""The public API stays backward compatible."""

from __future__ import annotations

import re
from collections.abc import Iterator
from inspect import Parameter, Signature, signature

import pytest
from tests.unit.promises import surface

from airflow_handoff.compat.versions import HAS_NATIVE_DAGS

#: Lines of ``public.txt`` that hold no longer, each with its reason: only what was wrong may go.
CORRECTED: dict[str, str] = {
    "sdks/rust/src: pub const SCHEMA_VERSION": "it names the schema of the types, which is a later one now",
    "airflow_handoff.server.plugin: HandoffPlugin.listeners": "any listener makes Airflow reject other Dags",
    "airflow_handoff.operators.runtime: ExternalRuntimeOperator.render_template_fields": "it is inherited",
    "airflow_handoff.server.plugin: QueueListener": "any listener makes Airflow reject other Dags",
}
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
    before = surface.promised()
    now = surface.public()
    missing = {
        f"{heading}: {what}" for heading, lines in before.items() for what in changes(lines, now[heading])
    }
    unexpected = sorted(what for what in missing if not any(what.startswith(known) for known in CORRECTED))
    assert not unexpected, "\n".join(["programs written for an earlier version would miss:", *unexpected])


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
