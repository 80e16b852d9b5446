"""What a decorated function computes. Both its operator and its running request use these classes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, fields
from typing import TYPE_CHECKING, Any

from airflow_handoff._request.parsing import arguments
from airflow_handoff.exceptions import InvalidQuestion

if TYPE_CHECKING:
    from airflow_handoff.hitl import annotations as types
    from airflow_handoff.hitl.question import Question as AskedQuestion
    from airflow_handoff.operators.keywords import Form

UNSET: Any = object()


class Computed:
    """Placeholder for an argument that the function computes at run time."""

    def __repr__(self) -> str:
        return "computed when the task runs"


@dataclass(frozen=True)
class Question:
    """A request computed by a decorated function. Omitted fields default to the decorator's arguments.

    Import this class from ``airflow_handoff.decorators``. The ``Question`` in
    ``airflow_handoff.operators.hitl`` is the complete, stored form of a request. Decorated functions and
    ``revise`` may return either.

    :param subject: The title of the request.
    :param body: Details in Markdown.
    :param options: The options to choose from.
    :param form: The form: a mapping of ``Param`` objects or default values, or a Pydantic model.
    :param assigned_users: The users who may answer, or ``"*"`` for anyone. An empty list fails the task,
        and so does ``None`` unless the decorator has approvers.
    :param defaults: The options chosen on timeout.
    :param multiple: Whether more than one option may be chosen.
    :param response_timeout: How long to wait for an answer.
    :param result: For ``@task.approval``, the value to show and to return on approval. Defaults to the body.
        ``revise`` uses it to replace a rejected result.
    :param before: For ``@task.approval``, the rows, the text or the fields that the result replaces.
        Approvers see the differences.
    :param attachments: Files for approvers to review, by name.
    """

    subject: str = UNSET
    body: str | None = UNSET
    options: Sequence[str] = UNSET
    form: Form | None = UNSET
    assigned_users: types.Users | None = UNSET
    defaults: types.Texts | None = UNSET
    multiple: bool = UNSET
    response_timeout: types.Timeout | None = UNSET
    result: Any = UNSET
    before: Any = UNSET
    attachments: types.Attachments | None = UNSET

    def __post_init__(self) -> None:
        arguments.check_texts(self.subject, self.body)

    def get_given_fields(self) -> dict[str, Any]:
        """Return the fields that are set, by name."""
        values = {field.name: getattr(self, field.name) for field in fields(self)}
        return {name: value for name, value in values.items() if value is not UNSET}

    def apply_to(self, asked: AskedQuestion) -> AskedQuestion:
        """Apply this result of ``revise`` to *asked*.

        :raises InvalidQuestion: If it sets a field that ``revise`` cannot change.
        """
        overrides = self.get_given_fields()
        overrides.pop("attachments", None)  # The runner stores them.
        if unsupported := overrides.keys() - {"subject", "body", "options", "form", "multiple"}:
            raise InvalidQuestion(
                f'"revise" can change only the content of a request, not {", ".join(sorted(unsupported))}.'
            )
        if "form" in overrides:
            params = convert_form_to_params(overrides["form"])
            overrides["form"] = arguments.build_form_fields(params)
        if "options" in overrides:
            overrides["options"] = tuple(overrides["options"])
        return asked.model_copy(update=overrides)


def convert_form_to_params(form: object) -> dict[str, Any]:
    """Convert the ``form`` of a decorator or a question to params."""
    from airflow_handoff._results.forms import form_secrets  # Only tasks with a form need it.

    return form_secrets.build_params_without_secrets(form)


def convert_declared_form(form: object) -> tuple[dict[str, Any], str | None]:
    """Return the params of a decorator's form, and why it cannot be asked. A pending one still finishes."""
    from airflow_handoff._results.forms import modelform

    all_params = modelform.convert_form_to_params(form)
    try:
        return convert_form_to_params(form), None
    except InvalidQuestion as error:
        return all_params, str(error)
