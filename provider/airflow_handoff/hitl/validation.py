"""Validate an answer against the options and the form of its question."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import Any, Literal

import msgspec

from airflow_handoff._utils.text import abbreviate_names, shorten_text
from airflow_handoff.hitl import CALLBACK_ID, KEEP_TOTALS_KEY, approvers
from airflow_handoff.hitl.files import format_size
from airflow_handoff.hitl.question import (
    COMMENT,
    FINAL_KEY,
    MAX_COMMENT_CHARS,
    MAX_INPUT_BYTES,
    REJECT,
    Answer,
    FormField,
    Question,
    extract_comment,
    find_json_problems,
)
from airflow_handoff.hitl.question_parts import FORBIDDEN_FIELDS
from airflow_handoff.hitl.state import PAYLOAD, STATUS, RequestState

RefusalCause = Literal["answer", "voted"] | approvers.IneligibilityCause
#: Validation errors are stored with the request and shown to users, so their number is limited.
MAX_REASONS = 10


class Accepted(msgspec.Struct, frozen=True):
    """The answer is valid. Defaults are applied, and the comment is separated from the form values."""

    answer: Answer


class Refused(msgspec.Struct, frozen=True):
    """The answer is invalid or denied, and the request stays pending.

    :param reasons: The first ten error messages.
    :param cause: ``answer`` if it is invalid, ``voted`` for a duplicate vote, or why the user is
        ineligible.
    :param answer: The submitted answer, if it should be recorded.
    :param totals: The outdated totals that the user must confirm, if those are the reasons.
    """

    reasons: tuple[str, ...]
    cause: RefusalCause = "answer"
    answer: Answer | None = None
    totals: tuple[str, ...] = ()


Verdict = Accepted | Refused


def validate_answer(state: RequestState, answer: Answer) -> Verdict:
    """Validate *answer* against the options and form in *state*, without checking eligibility.

    :param answer: The submitted answer. The comment may be passed as ``params_input["comment"]``.
    """
    question = state.question
    fields, comment = _split_comment(question, answer)
    final = fields.pop(FINAL_KEY, answer.final)
    kept_totals = fields.pop(KEEP_TOTALS_KEY, answer.kept_totals)
    form = {**_build_undeclared_fields(state, answer, fields), **question.form}
    is_rejection = state.kind == "approval" and answer.chosen_options == (REJECT,)
    # The endpoint has measured the bytes that were sent, which can be fewer than after re-encoding.
    is_callback = (
        state.callback is not None and answer.respondent is not None and answer.respondent.id == CALLBACK_ID
    )
    errors = _find_option_errors(question, answer.chosen_options)
    errors = chain(errors, _find_final_errors(state, final, is_rejection=is_rejection))
    errors = chain(errors, _find_kept_total_errors(state, kept_totals))
    if comment is not None and COMMENT not in question.form:
        errors = chain(errors, _find_comment_errors(comment))
    errors = chain(
        errors, _find_form_errors(form, fields, check_values=not is_rejection, check_size=not is_callback)
    )
    if state.callback is not None and fields.get(STATUS, "success") == "success":
        errors = chain(errors, state.callback.find_payload_errors(fields.get(PAYLOAD)))
    reasons = list(islice(errors, MAX_REASONS))
    if next(errors, None) is not None:
        reasons.append("further errors were omitted.")
    if reasons:
        return Refused(tuple(reasons))
    values = {name: field.value for name, field in question.form.items()}
    for name, value in fields.items():
        from airflow_handoff.hitl.values import describe_input_errors, normalize_value

        # A rejection needs no form data, so its invalid values are dropped.
        if is_rejection and any(describe_input_errors(form[name], value)):
            continue
        values[name] = normalize_value(form[name], value) if name in question.form else value
    # In the last round, and without revise, every rejection is final and needs no flag.
    updates = {"params_input": values, "comment": comment or None, "final": final and state.rounds_left > 0}
    updates["kept_totals"] = () if is_rejection else tuple(dict.fromkeys(kept_totals))
    return Accepted(answer.model_copy(update=updates))


def _split_comment(question: Question, answer: Answer) -> tuple[dict[str, Any], object]:
    """Return an answer's form values and unvalidated comment. A comment that the form declares is in both."""
    fields = dict(answer.params_input)
    if COMMENT in question.form:
        if answer.comment is not None:
            fields = {COMMENT: answer.comment} | fields
        return fields, extract_comment(fields)
    comment = fields.pop(COMMENT, None)
    if comment is None:
        comment = answer.comment
    return fields, comment


def _build_undeclared_fields(
    state: RequestState, answer: Answer, names: Iterable[str]
) -> dict[str, FormField]:
    """Return the fields outside the form that the standard operators accept from Airflow's endpoint.

    They accept any field if there is no form, and otherwise the Dag's params on Airflow 3.1. An answer
    without a channel is being validated in the task, after the API server has checked its channel.
    """
    if state.policy is not None or state.callback is not None or answer.channel not in (None, "airflow"):
        return {}
    accepted_names = (name for name in names if not state.question.form or name in state.dag_params)
    return {name: FormField(name) for name in accepted_names if name not in FORBIDDEN_FIELDS}


def validate_defaults(state: RequestState) -> Verdict:
    """Validate the default options and form values that apply on timeout."""
    if not state.defaults:
        return Refused(("no answer was received and there are no defaults.",))
    return validate_answer(state, Answer(chosen_options=state.defaults))


def describe_allowed_answers(question: Question) -> dict[str, Any]:
    """Describe as JSON what *question* accepts."""
    fields = {
        name: {"required": not _has_valid_default(field), "schema": field.schema}
        for name, field in question.form.items()
    }
    return {"options": list(question.options), "multiple": question.multiple, "fields": fields}


def _find_option_errors(question: Question, chosen: tuple[str, ...]) -> Iterator[str]:
    if not chosen:
        yield f"no option was chosen: choose from {_quote_names(question.options)}."
    if unknown := [option for option in chosen if option not in question.options]:
        valid_options = _quote_names(question.options)
        yield f"{_quote_untrusted_names(unknown)} is not a valid option: choose from {valid_options}."
    if len(set(chosen)) < len(chosen):
        yield "an option was chosen twice: choose each at most once."
    elif len(chosen) > 1 and not question.multiple:
        yield f"{len(chosen)} options were chosen: choose exactly one."


def _find_final_errors(state: RequestState, final: object, *, is_rejection: bool) -> Iterator[str]:
    if not isinstance(final, bool):
        yield f'"final" must be true or false, got {type(final).__name__}.'
    elif final and not is_rejection:
        yield '"final" applies only to the rejection of a Handoff approval.'
    elif final and state.rounds_left and not state.offers_final_rejection:
        yield (
            '"final" is not available, because a worker with an earlier release of Handoff opened this '
            "request. Without it, a rejection starts another round."
        )


def _find_kept_total_errors(state: RequestState, names: object) -> Iterator[str]:
    if not isinstance(names, list | tuple) or not all(isinstance(name, str) for name in names):
        yield '"keep_totals" must be a list of names.'
        return
    if names and state.result is None:
        yield '"keep_totals" applies only to a result of @task.approval.'
    if sum(map(len, names)) > MAX_COMMENT_CHARS:
        yield f'"keep_totals" must have at most {MAX_COMMENT_CHARS} characters.'
    yield from (f'"keep_totals" {problem}.' for problem in find_json_problems(names))


def _find_comment_errors(comment: object) -> Iterator[str]:
    if not isinstance(comment, str):
        yield f'"comment" must be a string, got {type(comment).__name__}.'
    elif len(comment) > MAX_COMMENT_CHARS:
        yield f'"comment" has {len(comment)} characters: at most {MAX_COMMENT_CHARS} are allowed.'
    else:
        yield from (f'"comment" {problem}.' for problem in find_json_problems(comment))


def _find_form_errors(
    form: Mapping[str, FormField], fields: Mapping[str, Any], *, check_values: bool, check_size: bool
) -> Iterator[str]:
    if problems := find_json_problems(fields):
        yield from (f"the form input {problem}." for problem in problems)
        return
    size = len(json.dumps(fields, ensure_ascii=False).encode())
    if check_size and size > MAX_INPUT_BYTES:
        yield f"the form input exceeds the limit of {format_size(MAX_INPUT_BYTES)}."
        return
    if unknown := [name for name in fields if name not in form]:
        names = f"the fields are {_quote_names(form)}" if form else "this request has no form"
        yield f"unknown field {_quote_untrusted_names(unknown)}: {names}."
    if check_values:
        for field in form.values():
            yield from _find_value_errors(field, fields)
        values = {name: fields.get(name, field.value) for name, field in form.items()}
        for field in form.values():
            yield from _find_dependent_option_errors(field, values)


def _find_dependent_option_errors(field: FormField, values: Mapping[str, Any]) -> Iterator[str]:
    """Apply ``depends_on`` and ``options_map``, as Airflow 3.5 does. Stored keys are JSON."""
    parent = field.schema.get("depends_on")
    if not isinstance(parent, str) or values[field.name] is None:
        return
    options_by_key = {str(key): options for key, options in field.schema.get("options_map", {}).items()}
    parent_value = values.get(parent)
    allowed = options_by_key.get(str(parent_value), options_by_key.get(json.dumps(parent_value), []))
    if values[field.name] not in allowed:
        remedy = f"choose from {_quote_names(allowed)}" if allowed else "leave it empty"
        yield f"field {field.name!r} is not an option for this value of {parent!r}: {remedy}."


def _find_value_errors(field: FormField, fields: Mapping[str, Any]) -> Iterator[str]:
    from airflow_handoff.hitl.values import describe_input_errors

    if field.name in fields:
        yield from describe_input_errors(field, fields[field.name])
    elif not _has_valid_default(field):
        yield f"field {field.name!r} is required."


def _has_valid_default(field: FormField) -> bool:
    """Return whether the field has a valid default. An invalid default only prefills the form."""
    from airflow_handoff.hitl.values import describe_input_errors

    return field.has_default and next(describe_input_errors(field, field.value), None) is None


def _quote_untrusted_names(names: Iterable[str]) -> str:
    """List names from an answer, truncated because the message is stored with the request."""
    return abbreviate_names([shorten_text(repr(name), limit=100) for name in names], limit=10)


def _quote_names(names: Iterable[str]) -> str:
    return ", ".join(map(repr, names))
