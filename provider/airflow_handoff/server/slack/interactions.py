"""Identify the user behind a Slack interaction, submit their answer and report the result."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any

from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow.slack import get_client_and_workspaces
from airflow_handoff._schema import keys
from airflow_handoff._store import records
from airflow_handoff._utils.text import capitalize_first
from airflow_handoff.hitl.approvers import list_assignees_and_delegates
from airflow_handoff.hitl.comments import choose_comment_box
from airflow_handoff.hitl.delivery import slack
from airflow_handoff.hitl.delivery.token import LinkClaim
from airflow_handoff.hitl.fields import display
from airflow_handoff.hitl.question import COMMENT, REJECT, Respondent
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.presentation.receipt import confirm_answer, explain_error
from airflow_handoff.server.services.answers.answer import AnswerService, NotSavedYet
from airflow_handoff.server.services.answers.shown_question import ShownQuestion
from airflow_handoff.server.services.answers.validation import (
    Submission,
    evaluate_answer,
    find_restriction,
    require_answerable,
)
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks import recovery
from airflow_handoff.server.services.users.access import Viewer
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import SignedUser
from airflow_handoff.server.services.users.respondents import find_link_denial
from airflow_handoff.server.slack import modal

log = logging.getLogger(__name__)
#: Seconds for which a delayed answer is retried. Slack's request has ended, so no HTTP timeout applies.
MAX_RETRY_SECONDS = 30 * 60.0
_RETRY_DELAY_SECONDS = 0.5
_OUTDATED_MESSAGE = "This message is outdated because the request has changed or is no longer pending."
_OTHER_WORKSPACE_MESSAGE = (
    "Your answer was not saved, because Airflow is connected to another Slack workspace."
)
_RETRYING_MESSAGE = (
    f"Airflow keeps trying for {MAX_RETRY_SECONDS / 60:.0f} minutes. Your answer counts only once a message "
    "here says that it was saved."
)
_NO_MODAL_MESSAGE = (
    "The form could not be opened, and nothing was saved. Click the button again, or open the request."
)


class Click(slack.Button):
    """A button with the channel and time of its click. A modal carries this as its metadata."""

    channel: str
    at: float


@dataclass(frozen=True)
class Interaction:
    """A click or a modal submission. Only *team* and *member* are trusted.

    :param team: The workspace or organization in which the app that received it is installed.
    :param trigger_id: Set if the click opens a modal.
    :param inputs: The content of a submitted modal, by block ID.
    """

    team: str | None
    member: str
    click: Click
    trigger_id: str | None = None
    inputs: Mapping[str, str] | None = None


class InvalidFields(ApiError):
    """Raised for invalid modal input. Its extra fields have the error of each block."""


def parse_interaction(payload: Mapping[str, Any]) -> Interaction | None:
    """Parse a verified payload. Return ``None`` if there is nothing to do."""
    team = _get_installation_id(payload)
    view = payload.get("view") or {}
    if payload.get("type") == "view_submission" and view.get("callback_id") == slack.OPEN_MODAL_ACTION:
        click = Click.model_validate_json(view["private_metadata"])
        return Interaction(team, payload["user"]["id"], click, inputs=modal.extract_inputs(view))
    if payload.get("type") != "block_actions":
        return None
    action = payload["actions"][0]
    if not action.get("action_id", "").startswith((slack.ANSWER_ACTION, slack.OPEN_MODAL_ACTION)):
        return None
    button = slack.Button.model_validate_json(action["value"])
    click = Click(**dict(button), channel=payload["channel"]["id"], at=action["action_ts"])
    trigger_id = None
    if action["action_id"].startswith(slack.OPEN_MODAL_ACTION):
        trigger_id = payload["trigger_id"]
    return Interaction(team, payload["user"]["id"], click, trigger_id)


def _get_installation_id(payload: Mapping[str, Any]) -> str | None:
    """In a Slack Connect channel, ``team`` is the user's workspace. An organization-wide app gets none."""
    if payload.get("is_enterprise_install") in (True, "true"):
        return (payload.get("enterprise") or {}).get("id")
    installed_team_id = (payload.get("view") or {}).get("app_installed_team_id")
    return (
        installed_team_id
        or (payload.get("team") or {}).get("id")
        or (payload.get("user") or {}).get("team_id")
    )


def validate_modal(interaction: Interaction) -> dict[str, str]:
    """Validate a modal without storing anything, so that it can stay open with the user's input."""
    _, teams = get_client_and_workspaces()
    if interaction.team not in teams:
        return {modal.OPTION_BLOCK_ID: _OTHER_WORKSPACE_MESSAGE}
    try:
        request, submission = _build_submission(interaction)
        evaluate_answer(Viewer(submission.user).check_access(request), submission)
    except InvalidFields as error:
        return error.extra_fields
    except ApiError as error:
        is_about_comment = error.status == 400 and COMMENT in (interaction.inputs or ())
        block_id = COMMENT if is_about_comment else modal.OPTION_BLOCK_ID
        return {block_id: capitalize_first(error.detail)}
    return {}


async def process_interaction(interaction: Interaction) -> None:
    """Act on an acknowledged interaction. The user is told of success only after the commit."""

    async def send_reply(text: str) -> None:
        recipient = {"channel": interaction.click.channel, "user": interaction.member}
        await run_in_threadpool(client.chat_postEphemeral, text=slack.escaped(text), **recipient)

    try:
        client, teams = await run_in_threadpool(get_client_and_workspaces)
        if interaction.team not in teams:
            log.warning("Refusing a Slack interaction from workspace %r", interaction.team)
            await send_reply(_OTHER_WORKSPACE_MESSAGE)
        elif not interaction.trigger_id:
            await send_reply(await _submit_answer(interaction, send_reply))
        elif text := await run_in_threadpool(_try_open_modal, client, interaction):
            await send_reply(text)
    except Exception:
        log.exception("Could not respond to Slack member %s", interaction.member)


async def _submit_answer(interaction: Interaction, send_reply: Callable[[str], Awaitable[None]]) -> str:
    """Submit the answer until it is saved or refused, and return the final message."""
    arrived_at = datetime.now(UTC)
    give_up_at = time.monotonic() + MAX_RETRY_SECONDS
    is_delayed = False
    while True:
        try:
            request, submission = await run_in_threadpool(_build_submission, interaction)
            submission = replace(submission, arrived_at=arrived_at)
            await AnswerService.from_settings().submit_answer(request.task_key, submission)
        except ApiError as error:
            if error.code not in ("busy", "paused"):
                reason = await run_in_threadpool(explain_error, error, DisplayNames())
                return f"Your answer was not saved. {capitalize_first(reason)}"
            if not isinstance(error, NotSavedYet) or time.monotonic() >= give_up_at:
                return f"{error.detail}{_describe_modal_input(request, submission)}"
            if not is_delayed:
                with contextlib.suppress(Exception):  # The answer matters more than this message.
                    text = f"Your answer is not saved yet. {error.reason} {_RETRYING_MESSAGE}"
                    await send_reply(text + _describe_modal_input(request, submission))
        except Exception:
            log.exception("Could not store the answer of Slack member %s", interaction.member)
            return "Airflow could not confirm your answer. Try again in a few seconds."
        else:
            receipt = await run_in_threadpool(confirm_answer, request, submission, slack.FORMATS)
            return f"{receipt.title} {receipt.text}"
        is_delayed = True
        await asyncio.sleep(_RETRY_DELAY_SECONDS)


def _describe_modal_input(request: StoredRequest, submission: Submission) -> str:
    """Repeat a modal's input, because it closed when it was submitted."""
    form = request.question.form
    values = submission.params_input
    changes = display.format_changes(form, get_default_values(form), values, slack.FORMATS)
    lines = [f"{change.label}: {change.after}" for change in changes]
    if values.get(COMMENT):
        lines.append(f"Comment: {values[COMMENT]}")
    if not lines:
        return ""
    return "\n".join(["\nYou entered:", *lines])


def _try_open_modal(client: Any, interaction: Interaction) -> str | None:
    """Open the modal, or return a message for the user."""
    try:
        _open_modal(client, interaction)
    except Exception:
        log.exception("Could not open a modal for Slack member %s", interaction.member)
        return _NO_MODAL_MESSAGE
    return None


def _open_modal(client: Any, interaction: Interaction) -> None:
    # The trigger expires after three seconds, so use it before reading the request.
    open_response = client.views_open(
        trigger_id=interaction.trigger_id, view=modal.build_message_modal("Loading…")
    )
    try:
        request, user = _authorize_interaction(interaction)
        restriction = find_restriction(request, Viewer(user), DisplayNames().format_name)
        click = interaction.click
        if set(restriction.options) >= set(request.question.options):
            raise ApiError(403, restriction.reason)
        if slack.shows_secret(request.question, request.build_masker()):
            raise ApiError(409, "This form contains a secret. Open the request to answer it.")
        rules = request.state and request.state.policy
        needs_comment = bool(rules and rules.comment == "required")
        row = request.record.row
        row_fields = row.fields if row else ()
        has_comment = choose_comment_box(request.question, request.state, row_fields) == "shown"
        view = modal.build_question_modal(
            request.question,
            click.option,
            click.model_dump_json(),
            needs_comment=needs_comment,
            has_comment=has_comment,
        )
    except ApiError as error:
        view = modal.build_message_modal(error.detail)
    client.views_update(view_id=open_response["view"]["id"], view=view)


def _authorize_interaction(interaction: Interaction) -> tuple[StoredRequest, SignedUser]:
    """Load the request, and the user that its Dag maps the Slack member to."""
    click = interaction.click
    if (record := records.read_attempt(str(click.ti_id))) is None:
        raise ApiError(410, _OUTDATED_MESSAGE)
    request = StoredRequest.from_record(record).copy_with_vote_counted()
    state = request.state
    if state is None or record.row is None:
        if record.state == "running":
            raise ApiError(409, "The request is not open yet. Try again in a few seconds.")
        raise ApiError(409, _OUTDATED_MESSAGE)
    # A click has the same authority as a signed link from when the request opened, and is revoked like one.
    approver = _find_airflow_user(interaction.member, state)
    now = datetime.now(UTC)
    user = SignedUser.from_claim(
        LinkClaim(
            record.ti_id, click.digest, approver, now, created_at=state.asked_at or record.row.created_at
        )
    )
    if reason := find_link_denial(user, record.dag_id):
        raise ApiError(403, reason, code="barred")
    if (click.digest, click.round) != (request.digest, state.round):
        raise ApiError(409, _OUTDATED_MESSAGE)
    require_answerable(request)
    # A signature stays valid for five minutes, during which a replay could undo the user's later answer.
    for entry in recovery.read_attempt_entries(record, keys.Event.ANSWER):
        is_after_click = entry.logged_at.timestamp() >= click.at
        if is_after_click and user.respondent.is_same_as(reading.get_respondent(entry)):
            raise ApiError(409, "You have already answered since this click.", code="voted")
    return request, user


def _find_airflow_user(member: str, state: RequestState) -> Respondent:
    users: set[Respondent] = set()
    for member_id, name in state.slack_members:
        if member_id == member:
            assignees = [
                assignee for assignee in list_assignees_and_delegates(state) if name in assignee.known_by
            ]
            users.update(assignees or [Respondent.from_value(name)])
    if len(users) != 1:
        problem = "is mapped to several Airflow users" if users else "is not mapped to an Airflow user"
        raise ApiError(403, f"Your Slack account {problem} for this request. Open the request to log in.")
    return users.pop()


def _build_submission(interaction: Interaction) -> tuple[StoredRequest, Submission]:
    request, user = _authorize_interaction(interaction)
    click = interaction.click
    inputs = interaction.inputs or {}
    question = request.question
    index = inputs.get(modal.OPTION_BLOCK_ID, str(click.option))
    chosen_options = tuple(option for number, option in enumerate(question.options) if str(number) == index)
    values, errors = modal.parse_inputs(question, inputs) if inputs else ({}, {})
    if errors and not (chosen_options == (REJECT,) and request.state and request.state.kind == "approval"):
        block_errors: dict[str, Any] = errors
        raise InvalidFields(400, ". ".join(errors.values()), **block_errors)
    if comment := inputs.get(COMMENT, "").strip():
        values[COMMENT] = comment
    return request, Submission(
        user, chosen_options, values, "slack", ShownQuestion(ti_id=str(click.ti_id), digest=click.digest)
    )
