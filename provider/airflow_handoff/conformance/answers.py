"""Answer the questions of a program for ``handoff run``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from airflow_handoff.conformance.startup import build_answer_event
from airflow_handoff.exceptions import ConformanceError, HandoffError
from airflow_handoff.hitl.question import FormField
from airflow_handoff.hitl.values import describe_input_errors, normalize_value

_DEFAULT_USER = "somebody"


class AnswerRefused(HandoffError):
    """A question does not accept an answer."""


class ProgramAnswer(BaseModel):
    """An answer, with the keys of an answers file of ``handoff test``."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    choose: list[str] | str = Field(default_factory=list)
    by: str | None = None
    form: dict[str, Any] = Field(default_factory=dict)
    time_out: bool = False

    @classmethod
    def parse(cls, text: str) -> ProgramAnswer:
        """Read an option, or a JSON object.

        :raises ConformanceError: If the object is invalid.
        """
        if not text.lstrip().startswith("{"):
            return cls(choose=text)
        try:
            answer = cls.model_validate_json(text)
        except ValidationError as error:
            problem = error.errors()[0]
            place = "".join(f"{part}: " for part in problem["loc"][:1])
            raise ConformanceError(f"--answer {text}: {place}{problem['msg']}") from None
        if bool(answer.choose) == answer.time_out:
            raise ConformanceError(f'--answer {text}: specify either "choose" or "time_out": true.')
        return answer

    def build_event(self, question: Mapping[str, Any], timeout: object) -> dict[str, Any]:
        """Return the event with which Airflow resumes the task.

        :param question: The body of ``CreateHITLDetailPayload``.
        :raises AnswerRefused: If Airflow would not accept the answer.
        """
        fields = {name: _to_field(name, param) for name, param in (question.get("params") or {}).items()}
        values = {name: field.value for name, field in fields.items()}
        if self.time_out:
            return _build_timeout_event(question, timeout, values)
        chosen = [self.choose] if isinstance(self.choose, str) else self.choose
        if not set(chosen) <= set(question["options"]) or (len(chosen) > 1 and not question.get("multiple")):
            count = "any" if question.get("multiple") else "one"
            raise AnswerRefused(f"got {chosen}, but the choice is {count} of {question['options']}.")
        for name, value in (values | self.form).items():
            if name not in fields:
                raise AnswerRefused(f"the form has no field {name!r}.")
            if problem := next(iter(describe_input_errors(fields[name], value)), None):
                raise AnswerRefused(problem)
            values[name] = normalize_value(fields[name], value)
        event = build_answer_event({"chosen_options": chosen, "params_input": values})
        return event | {"responded_by_user": self._find_user(question.get("assigned_users") or [])}

    def _find_user(self, assignees: list[dict[str, str]]) -> dict[str, str]:
        for user in assignees:
            if self.by in (None, user["id"], user["name"]):
                return user
        if assignees:
            raise AnswerRefused(f"{self.by!r} is not an assignee.")
        return dict.fromkeys(("id", "name"), self.by or _DEFAULT_USER)


def _to_field(name: str, param: Any) -> FormField:
    if not (isinstance(param, Mapping) and "value" in param):
        param = {"value": param}
    return FormField(name, dict(param.get("schema") or {}), has_default=True, value=param["value"])


def _build_timeout_event(
    question: Mapping[str, Any], timeout: object, values: dict[str, Any]
) -> dict[str, Any]:
    if timeout is None:
        raise AnswerRefused("the question has no timeout.")
    if not question.get("defaults"):
        return {"error": "The response timeout expired without an answer.", "error_type": "timeout"}
    event = build_answer_event({"chosen_options": question["defaults"], "params_input": values})
    return event | {"responded_by_user": None, "timedout": True}
