"""Read the answers file of ``handoff test``."""

from __future__ import annotations

import re
from datetime import timedelta
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, ValidationError, model_validator

from airflow_handoff._utils.textfile import read_yaml
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.testing.script import ScriptedAnswer, called_back


class AnswersUnreadable(HandoffError):
    """The answers file is unreadable or invalid."""


def _normalize_delay(value: object) -> object:
    """Read quoted seconds as a number, and ``2:30`` as ``02:30``."""
    if not isinstance(value, str):
        return value
    if value.isdecimal():
        return int(value)
    return re.sub(r"^(\d:)", r"0\1", value)


class _Item(BaseModel):
    """An entry in the answers file."""

    model_config = ConfigDict(extra="forbid")

    task: str
    choose: list[str] | str | None = None
    time_out: bool = False
    by: str | None = None
    form: dict[str, Any] = Field(default_factory=dict)
    comment: str | None = None
    final: bool = False
    map_index: int | None = None
    after: Annotated[timedelta, BeforeValidator(_normalize_delay)] = timedelta(0)
    refused: bool = False
    changes: dict[Any, dict[str, Any]] = Field(default_factory=dict)
    exclude: dict[Any, str | None] = Field(default_factory=dict)
    call_back: Any = None
    status: Literal["success", "fatal"] | None = None

    @property
    def calls_back(self) -> bool:
        """Whether the entry is an external callback."""
        return bool({"call_back", "status"} & self.model_fields_set)

    @model_validator(mode="after")
    def _require_one_action(self) -> _Item:
        if [self.time_out, bool(self.choose), self.calls_back].count(True) != 1:
            raise ValueError(
                "specify exactly one of choose (an option or a list), call_back (a payload) or time_out: true"
            )
        return self

    def to_scripted_answer(self) -> ScriptedAnswer:
        """Return the answer."""
        if self.calls_back:
            return called_back(
                self.task,
                self.call_back,
                status=self.status or "success",
                map_index=self.map_index,
                after=self.after,
                refused=self.refused,
            )
        options = [self.choose] if isinstance(self.choose, str) else self.choose or []
        return ScriptedAnswer(
            task=self.task,
            options=tuple(options),
            by=self.by,
            form=self.form,
            comment=self.comment,
            final=self.final,
            map_index=self.map_index,
            after=self.after,
            refused=self.refused,
            changes=self.changes,
            exclude=self.exclude,
        )


def read_answers(path: Path) -> list[ScriptedAnswer]:
    """Read a YAML or JSON list of answers.

    :raises AnswersUnreadable: If the file cannot be read or an entry is invalid.
    """
    try:
        items = read_yaml(path)
    except OSError as error:
        raise AnswersUnreadable(f"{path} cannot be read: {error.strerror}.") from None
    if not isinstance(items, list):
        raise AnswersUnreadable(f"{path}: expected a list of answers, each with `task` and `choose`.")
    return [_parse_answer(path, number, item) for number, item in enumerate(items, 1)]


def _parse_answer(path: Path, number: int, item: object) -> ScriptedAnswer:
    if not isinstance(item, dict):
        raise AnswersUnreadable(f"{path}: answer {number}: expected a mapping with `task` and `choose`.")
    choice = item.get("choose")
    options = choice if isinstance(choice, list) else [choice]
    if choice is not None and not all(isinstance(option, str) for option in options):
        raise AnswersUnreadable(
            f"{path}: answer {number}: choose: expected an option or a list of options, got {choice!r}. "
            'Quote options such as "Yes" or "1", which YAML would read as a boolean, a number or a date.'
        )
    try:
        return _Item.model_validate(item).to_scripted_answer()
    except ValidationError as error:
        reasons = []
        for problem in error.errors(include_url=False, include_context=False, include_input=False):
            location = ".".join(map(str, problem["loc"])) or "answer"
            reasons.append(f"{location}: {problem['msg']}")
        raise AnswersUnreadable(f"{path}: answer {number}: {'; '.join(reasons)}.") from None
