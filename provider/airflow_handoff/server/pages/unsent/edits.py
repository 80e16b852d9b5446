"""What a user has typed into one input."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from airflow_handoff.hitl.presentation.text_changes import MAX_SHORT_CHARS
from airflow_handoff.server.pages.request.controls import quote_texts


class Edit(NamedTuple):
    """The label of an input, and its whole new content."""

    label: str
    text: str

    @classmethod
    def from_texts(cls, label: str, texts: Sequence[str]) -> Edit:
        """Convert what a browser submits. A group of checkboxes has several texts."""
        return cls(label, ", ".join(texts))

    @property
    def is_long(self) -> bool:
        """Whether the text needs a box of its own, because a message would shorten or reformat it."""
        return len(self.text) > MAX_SHORT_CHARS or "\n" in self.text

    def describe_briefly(self) -> str:
        """Return one line for a message."""
        return f"{self.label}: {quote_texts([self.text])}"
