"""Build the state of a new request from its arguments."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from airflow.sdk.timezone import utcnow

from airflow_handoff._request import conditions
from airflow_handoff._request.approvers import assignees
from airflow_handoff._request.approvers.assignees import parse_users
from airflow_handoff._request.definition import RequestArguments
from airflow_handoff._request.files import uploads
from airflow_handoff._request.parsing import arguments
from airflow_handoff._request.parsing.arguments import deduplicate_options, describe_list_error, flatten_list
from airflow_handoff._schema.formats import MASKED_FORM
from airflow_handoff.compat import comms
from airflow_handoff.compat.params import list_inherited_params
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.policy_fields import ANYONE, USER_LISTS
from airflow_handoff.hitl.question import Question
from airflow_handoff.hitl.question_parts import (
    MAX_BODY_CHARS,
    FormField,
    find_default_problems,
    find_form_problems,
    find_json_problems,
    find_option_problems,
)
from airflow_handoff.hitl.respondent import Respondent
from airflow_handoff.hitl.state import RequestState

if TYPE_CHECKING:
    from airflow.sdk import Context

log = logging.getLogger(__name__)

#: Sentinel that replaces the policy if ``approve_if`` is true.
APPROVED_BY_RULE = Rules.model_construct()


def create_state(request_args: RequestArguments, context: Context, *, is_new_request: bool) -> RequestState:
    """Validate the arguments, and resolve the policy and its users.

    :param is_new_request: Whether the request has yet to open. Only then is ``approve_if`` evaluated, and
        if it approves, no users are looked up.
    :raises InvalidQuestion: If the arguments are invalid.
    """
    rules = None
    users = request_args.assigned_users
    if request_args.policy is None:
        _check_restrictions(request_args)
        users = _list_distinct_users(users)
    elif is_new_request and _is_approved_by_rule(request_args, context):
        rules = APPROVED_BY_RULE
        users = ()
    else:
        _check_restrictions(request_args)
        rules = _resolve_rules(request_args, context, is_new_request=is_new_request)
        users = rules.everyone
    # Empty defaults are treated as no defaults, so a timeout fails the task.
    defaults = None
    if request_args.defaults is not None:
        defaults = tuple(arguments.to_string_list(request_args.defaults)) or None
    question = build_question(
        subject=request_args.subject,
        body=request_args.body,
        options=request_args.options,
        defaults=defaults,
        multiple=request_args.multiple,
        form=request_args.form,
        assigned_users=users,
    )
    ti: Any = context["ti"]
    approval_key = request_args.task_id
    if request_args.approval_key:
        approval_key = arguments.validate_approval_key(request_args.approval_key)
    dag_params: tuple[str, ...] = ()
    if request_args.form and rules is None:
        dag_params = list_inherited_params(context.get("dag"))
    attachments = uploads.store_attachments(ti, request_args.attachments)
    state = RequestState(
        approval_key=approval_key,
        kind=request_args.kind,
        question=question,
        defaults=defaults,
        attachments=attachments.files,
        masked_files=attachments.real_hashes,
        try_number=ti.try_number,
        ti_id=str(ti.id),
        deadline=request_args.compute_deadline(),
        policy=rules,
        people_at=utcnow() if request_args.effective_policy.has_resolver else None,
        signed_links=request_args.signed_links,
        dag_params=dag_params,
    )
    state = record_masked_values(state, question)
    return state.replace_question(question)  # This also computes the digest.


def check_files(context: Context, state: RequestState, resumed_state: RequestState | None) -> None:
    """Raise :class:`InvalidQuestion` if users could not upload or see the files of a request."""
    if state.question.form or state.result:
        from airflow_handoff._request.files import file_fields

        file_fields.check_request(context["ti"], state, resumed_state)


def record_masked_values(state: RequestState, question: Question) -> RequestState:
    """Return the state with the masks of a new question's form. Later processes may not know its secrets."""
    if not question.form:
        return state
    from airflow_handoff.compat.secrets import redact_in_task

    masked = {name: redact_in_task(field.value) for name, field in question.form.items()}
    values = {name: value for name, value in masked.items() if value != question.form[name].value}
    if not values:
        return state
    earlier_values = json.loads(state.masked_form)["values"] if state.masked_form else {}
    record = {"version": MASKED_FORM.version, "values": earlier_values | values}
    return state.model_copy(update={"masked_form": json.dumps(record, default=str)})


def mask_texts(state: RequestState) -> RequestState:
    """Return the state with the known secrets masked in its subject and body. Its digest stays the same."""
    from airflow_handoff.compat.secrets import redact_in_task
    from airflow_handoff.hitl.shown_masks import ShownMasks

    earlier = state.masked_texts.values()  # This process may not have read their secrets.
    earlier_masks = ShownMasks({real: real for _, real in earlier}, {real: shown for shown, real in earlier})
    has_own_body = state.result is None or state.result.is_private  # A result has its own masks.
    texts = {}
    for name in ("subject", "body") if has_own_body else ("subject",):
        real_text = getattr(state.real_question, name)
        shown_text = redact_in_task(earlier_masks.mask_value(real_text))
        if shown_text != real_text:
            texts[name] = (shown_text, real_text)
    if not texts:
        return state
    question = state.question.model_copy(update={name: shown for name, (shown, _) in texts.items()})
    return state.model_copy(update={"question": question, "masked_texts": texts})


def assign_users(state: RequestState, request_args: RequestArguments, context: Context) -> RequestState:
    """Resolve the policy of a request that ``approve_if`` would have decided, so that it can open."""
    _check_restrictions(request_args)
    rules = _resolve_rules(request_args, context, is_new_request=True)
    question = state.question.model_copy(update={"assigned_users": rules.everyone})
    return state.model_copy(update={"policy": rules, "question": question})


def _list_distinct_users(assigned_users: object) -> tuple[Respondent, ...]:
    if not (users := assignees.parse_users(assigned_users)):
        return ()
    from airflow_handoff._request.approvers.identities import build_account_normalizer

    return tuple(dict.fromkeys(map(build_account_normalizer(users), users)))


def _resolve_rules(request_args: RequestArguments, context: Context, *, is_new_request: bool) -> Rules:
    from airflow_handoff._request import resolution
    from airflow_handoff._request.approvers import exclusions, unanswerable

    try:
        excluded_users = exclusions.find_excluded_users(request_args, context)
        return resolution.resolve_policy(request_args.effective_policy, vars(request_args), excluded_users)
    except unanswerable.TooManyExcluded as error:
        if is_new_request:
            unanswerable.store_unanswerable_request(
                context["ti"], str(request_args.subject or request_args.task_id), error
            )
        raise


def _check_restrictions(request_args: RequestArguments) -> None:
    for name in sorted(request_args.empty_restrictions):
        if name in USER_LISTS:
            raise InvalidQuestion(
                f'"{name}" was computed during the run, and names no user. Correct its source, or give it a '
                f'fallback. To let any user answer, use "{ANYONE}".'
            )
        remedy = "give its template an empty list as the default"
        if name == "ignore_downstream_trigger_rules":
            remedy = "pass False"
        raise InvalidQuestion(
            f'"{name}" rendered as None or is undefined. If no restriction is intended, {remedy}.'
        )


def _is_approved_by_rule(request_args: RequestArguments, context: Context) -> bool:
    unresolved = request_args.effective_policy
    function = unresolved.callables.get("approve_if")
    condition = function if callable(function) else unresolved.fields.get("approve_if")
    return conditions.evaluate_condition(condition, context, request_args.read_result)


def warn_without_start_check(context: Context, checks_starts: bool) -> None:
    """Warn if the API server that workers call lacks the plugin, which the one for users may still have.

    :param checks_starts: What that server has replied to the upsert.
    """
    if not comms.is_task_running(context) or not context["task"].downstream_task_ids:
        return
    if not checks_starts:
        log.warning(
            "The API server that this worker calls does not run Handoff's start check, so a user can get "
            "past this request by marking the next task as successful. Install Handoff on that server, start "
            "it with `--apps all`, and leave [handoff] start_check on."
        )


def build_question(
    *,
    subject: object,
    body: object,
    options: Any,
    defaults: Sequence[str] | None,
    multiple: bool,
    form: Mapping[str, FormField],
    assigned_users: Any,
) -> Question:
    """Build the question from rendered arguments.

    :raises InvalidQuestion: If the arguments are invalid.
    """
    arguments.check_texts(subject, body)
    if isinstance(options, (str, Mapping)) or not isinstance(options, Iterable):
        raise InvalidQuestion(describe_list_error("options", options))
    option_names = deduplicate_options(flatten_list(options))
    problems = find_option_problems(option_names)
    if defaults is not None:
        problems += find_default_problems(defaults, option_names, multiple)
    if subject is None:
        problems.append('"subject" is required.')
    if problems:
        raise InvalidQuestion(" ".join(problems))
    new_question = Question(
        subject=str(subject),
        body=None if body is None else str(body),
        options=tuple(option_names),
        multiple=multiple,
        form=dict(form),
        assigned_users=parse_users(assigned_users) if assigned_users else (),
    )
    if problems := find_question_problems(new_question):
        raise InvalidQuestion(" ".join(problems))
    return new_question


def find_question_problems(question: Question) -> list[str]:
    """Return the reasons why a question cannot be stored or displayed."""
    values = question.model_dump(exclude={"form"})
    problems = [f'"{name}" {problem}.' for name in values for problem in find_json_problems(values[name])]
    if (length := len(question.body or "")) > MAX_BODY_CHARS:
        problems.append(
            f'"body" has {length:,} characters, but the page can display only {MAX_BODY_CHARS:,}. Shorten it '
            "and link to the rest, so that approvers see everything they approve."
        )
    return [*problems, *find_form_problems(question.form)]
