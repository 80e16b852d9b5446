"""Decide whether a name that is not in the list is a mistake or a dimension that Airflow has added."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from functools import lru_cache

from airflow_handoff._utils.suggestions import find_closest_match
from airflow_handoff.capabilities.dimensions import DimensionList
from airflow_handoff.capabilities.modes import collect_modes_by_entry, group_by_entry_and_mode

#: Tables show a name as code, without escaping it.
_VALID_NAME_PATTERN = re.compile(r"[a-z][a-z0-9_-]{0,63}(\.[a-z][a-z0-9_-]{0,63})?")


def find_name_mistake(
    name: str, declared_names: Collection[str], dimensions: DimensionList, new_names: Collection[str] = ()
) -> tuple[str, str] | None:
    """
    Return the problem and the fix for an unlisted name, or ``None`` if it can be a new dimension.

    :param declared_names: All names in the manifest, both with and without their modes.
    :param new_names: The names that the configuration lists as new, which are never misspellings.
    """
    if dimension := dimensions.by_any_name.get(name):
        problem = f"`{name}` is another name for `{dimension.name}`, which is also declared"
        return problem, "Remove one of the two."
    entry, _, mode = name.partition(".")
    known_names = group_by_entry_and_mode(dimensions.by_any_name)
    all_modes = collect_modes_by_entry(dimensions)
    is_new = name in new_names or entry in new_names
    if not is_new and entry not in known_names:
        intended_name = find_intended_name(entry, known_names, declared_names)
        if intended_name:
            return f"`{entry}` is not a known dimension", _format_spelling_fix(intended_name, entry)
    if modes := all_modes.get(entry):
        if not mode or any(mode in entry_modes for entry_modes in all_modes.values()):
            current_modes = [mode_name for mode_name in modes if modes[mode_name] in dimensions.by_name]
            if not current_modes:
                current_modes = list(modes)
            example = ", ".join(f"{mode_name}: {{supported: false}}" for mode_name in current_modes)
            return (
                f"`{entry}` needs the modes {' and '.join(current_modes)}",
                f"Write `{entry}: {{{example}}}`.",
            )
        declared_modes = [
            mode_name for mode_name, dimension_name in modes.items() if dimension_name in declared_names
        ]
        if not is_new and (intended_name := find_intended_name(mode, modes, declared_modes)):
            return f"`{mode}` is not a known mode of `{entry}`", _format_spelling_fix(intended_name, name)
    if not _VALID_NAME_PATTERN.fullmatch(name):
        return (
            f"`{name[:80]}` is not a valid name for a dimension",
            "Use at most 64 lowercase letters, digits, dashes and underscores, starting with a letter.",
        )
    return None


def _format_spelling_fix(intended_name: str, name: str) -> str:
    return (
        f"Write `{intended_name}:`. "
        f"If it is new, add '{name}' to `new_dimensions` for this SDK in handoff.toml."
    )


def find_intended_name(name: str, known_names: Iterable[str], declared_names: Collection[str]) -> str | None:
    """
    Return the known name that ``name`` is likely a misspelling of.

    Related dimensions differ in a whole word, like ``dag-test`` and ``task-test``, so overall similarity is
    not enough. A known name that is also declared must be more similar than one that is missing.
    """
    words = _split_words(name)
    letters = "".join(words)
    names_by_letters = {"".join(_split_words(known_name)): known_name for known_name in known_names}
    if match := find_closest_match(letters, names_by_letters, cutoff=0.9):
        return names_by_letters[match]
    for known_letters, known_name in names_by_letters.items():
        if len(letters) == len(known_letters) and sorted(letters) == sorted(known_letters):
            return known_name
        if _are_words_similar(words, _split_words(known_name), strict=known_name in declared_names):
            return known_name
    return None


def _are_words_similar(words: tuple[str, ...], known_words: tuple[str, ...], *, strict: bool) -> bool:
    """Return whether each pair of words starts alike or, unless *strict*, is spelled similarly."""
    if len(words) != len(known_words):
        return False
    for word, known_word in zip(words, known_words, strict=True):
        if word[:4] == known_word[:4]:
            continue
        if strict or not find_closest_match(word, [known_word], cutoff=0.65):
            return False
    return True


@lru_cache(maxsize=1024)
def _split_words(name: str) -> tuple[str, ...]:
    return tuple(re.split(r"[-_ ]+", name[:200].lower()))
