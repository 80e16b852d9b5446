"""Print a mistake once if a factory has repeated it in many Dags."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from airflow_handoff._utils.text import abbreviate_names, format_count_with_noun

_WORD = re.compile(r"[^\W\d_]+|\d+")


class Occurrence(NamedTuple):
    """A finding or an error.

    :param dag_id: Empty if it is about a whole file.
    :param mistake: The part of its *line* that does not say where it is.
    """

    dag_id: str
    mistake: str
    line: str


def merge_repeats(occurrences: Iterable[Occurrence]) -> list[str]:
    """Return one line for each mistake, with the number of other Dags that have it."""
    groups: list[list[Occurrence]] = []
    group_by_text: dict[str, list[Occurrence]] = {}
    for occurrence in occurrences:
        texts = (occurrence.mistake, _mask_dag_words(occurrence)) if occurrence.dag_id else ()
        group = next((group_by_text[text] for text in texts if text in group_by_text), None)
        if group is None or group[-1].dag_id == occurrence.dag_id:
            group = []
            groups.append(group)
        group.append(occurrence)
        group_by_text |= dict.fromkeys(texts, group)
    return [first.line + _describe_others(others) for first, *others in groups]


def _mask_dag_words(occurrence: Occurrence) -> str:
    """Hide the words of the Dag's ID, because a factory often puts them in the IDs of its tasks too."""
    words = set(_WORD.findall(occurrence.dag_id))
    masked = _WORD.sub(lambda match: "*" if match[0] in words else match[0], occurrence.mistake)
    return re.sub(r"\*([_-]?\*)+", "*", masked)


def _describe_others(others: list[Occurrence]) -> str:
    if not others:
        return ""
    names = abbreviate_names([other.dag_id for other in others], 3)
    return f" The same in {format_count_with_noun(len(others), 'other Dag')}: {names}."
