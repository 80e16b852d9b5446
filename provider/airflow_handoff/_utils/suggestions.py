"""Spelling suggestions for error messages."""

from __future__ import annotations

from collections.abc import Iterable


def find_closest_match(name: object, choices: Iterable[object], cutoff: float = 0.6) -> str | None:
    """Return the choice that is most similar to ``name``, if its similarity is at least ``cutoff``."""
    from difflib import get_close_matches  # Only needed for errors, so keep it out of the startup time.

    matches = get_close_matches(str(name), [str(choice) for choice in choices], n=1, cutoff=cutoff)
    return matches[0] if matches else None


def format_suggestion(
    name: object, choices: Iterable[object], *, list_choices: bool = False, cutoff: float = 0.6
) -> str:
    """
    Return a suggestion to append to an error message, or an empty string.

    :param list_choices: List all choices if none is similar.
    """
    names = sorted(set(map(str, choices)))
    if match := find_closest_match(name, names, cutoff):
        return f"; did you mean {match!r}?"
    if list_choices and names:
        return f"; expected one of {', '.join(names)}"
    return ""
