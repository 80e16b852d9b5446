"""Decide whether a name that is not in the list is a mistake or a dimension that Airflow has added."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from functools import lru_cache

from airflow_handoff.capabilities.dimensions import DimensionList
from airflow_handoff.capabilities.modes import modes_by_name, nest
from airflow_handoff.suggestions import closest

#: Tables show a name as code, without escaping it.
_WELL_FORMED = re.compile(r"[a-z][a-z0-9_-]{0,63}(\.[a-z][a-z0-9_-]{0,63})?")


def mistake(
    name: str, declared: Collection[str], dimensions: DimensionList, accepted: Collection[str] = ()
) -> tuple[str, str] | None:
    """
    Return the problem and the fix for an unlisted name, or ``None`` if it can be a new dimension.

    :param declared: All names in the manifest, both with and without their modes.
    :param accepted: The names that the configuration lists as new, which are never misspellings.
    """
    if same := dimensions.by_any_name.get(name):
        return f"`{name}` is another name for `{same.name}`, which is also declared", "Remove one of the two."
    entry, _, mode = name.partition(".")
    known = nest(dimensions.by_any_name)
    all_modes = modes_by_name(dimensions)
    is_new = name in accepted or entry in accepted
    if not is_new and entry not in known and (meant := misspelling_of(entry, known, declared)):
        return f"`{entry}` is not a known dimension", _spelling_fix(meant, entry)
    if modes := all_modes.get(entry):
        if not mode or any(mode in others for others in all_modes.values()):
            current = [one for one, flat in modes.items() if flat in dimensions.by_name] or list(modes)
            example = ", ".join(f"{one}: {{supported: false}}" for one in current)
            return f"`{entry}` needs the modes {' and '.join(current)}", f"Write `{entry}: {{{example}}}`."
        declared_modes = [one for one, flat in modes.items() if flat in declared]
        if not is_new and (meant := misspelling_of(mode, modes, declared_modes)):
            return f"`{mode}` is not a known mode of `{entry}`", _spelling_fix(meant, name)
    if not _WELL_FORMED.fullmatch(name):
        return (
            f"`{name[:80]}` is not a valid name for a dimension",
            "Use at most 64 lowercase letters, digits, dashes and underscores, starting with a letter.",
        )
    return None


def _spelling_fix(meant: str, name: str) -> str:
    return f"Write `{meant}:`. If it is new, add '{name}' to `new_dimensions` for this SDK in handoff.toml."


def misspelling_of(name: str, known: Iterable[str], declared: Collection[str]) -> str | None:
    """
    Return the known name that ``name`` is likely a misspelling of.

    Related dimensions differ in a whole word, like ``dag-test`` and ``task-test``, so overall similarity is
    not enough. A known name that is also declared must be more similar than one that is missing.
    """
    words = _words(name)
    letters = "".join(words)
    by_letters = {"".join(_words(other)): other for other in known}
    if close := closest(letters, by_letters, cutoff=0.9):
        return by_letters[close]
    for other_letters, other in by_letters.items():
        if len(letters) == len(other_letters) and sorted(letters) == sorted(other_letters):
            return other
        if len(words) == len(_words(other)) and all(
            word[:4] == theirs[:4] or (other not in declared and closest(word, [theirs], cutoff=0.65))
            for word, theirs in zip(words, _words(other), strict=True)
        ):
            return other
    return None


@lru_cache(maxsize=1024)
def _words(name: str) -> tuple[str, ...]:
    return tuple(re.split(r"[-_ ]+", name[:200].lower()))
