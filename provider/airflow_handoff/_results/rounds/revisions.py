"""Get the draft of each round: from an earlier attempt, or else from the Dag's code."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, cast

from airflow.sdk.timezone import utcnow
from msgspec.structs import replace

from airflow_handoff._request import opening
from airflow_handoff._request.content import Content, QuestionChange
from airflow_handoff._request.files import uploads
from airflow_handoff._request.functions import bind_arguments, call_revise, takes_review
from airflow_handoff._results.encoding import prepare_for_xcom
from airflow_handoff._results.held import HeldResult
from airflow_handoff._results.keys import restore_key_order
from airflow_handoff._results.rounds.drafts import Draft, DraftUnavailable, RoundDrafts
from airflow_handoff._schema import keys
from airflow_handoff.compat import secrets
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl import digest, timeouts, transitions
from airflow_handoff.hitl.masking import build_form_masker
from airflow_handoff.hitl.presentation.result import get_description
from airflow_handoff.hitl.question import REJECT, Question
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.rounds import Review, list_comments
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import Revised, apply_decision

Fields = Mapping[str, Any]
#: The draft no longer fits the Dag. After any other error, such as a resolver's, the next retry can use it.
_DRAFT_ERRORS = (DraftUnavailable, InvalidQuestion)


@dataclass(frozen=True)
class _StoredChange:
    """The :class:`QuestionChange` of a stored draft that has no result."""

    fields: Fields

    def get_given_fields(self) -> dict[str, Any]:
        return dict(self.fields)

    def apply_to(self, asked: Question) -> Question:
        changes = {name: self.fields[name] for name in ("subject", "body") if name in self.fields}
        if "form" in self.fields:  # Only an empty form is stored.
            changes["form"] = {}
        return asked.model_copy(update=changes)


class Reviser:
    """Starts the next round of an approval that has no result."""

    def __init__(self, content: Content) -> None:
        self._content = content
        self._session = content.session

    def start_next_round(self, state: RequestState, verdict: Revised) -> RequestState:
        """Return the request with the next draft.

        :param state: The request before the deciding rejection.
        :raises ResultChanged: If ``revise`` would get another result than the one that was shown.
        """
        session = self._session
        session.log.info("Changes were requested. Starting round %d.", state.round + 1)
        edits = {name: new_value for name, (_, new_value) in verdict.vote.changed.items()}
        key = digest.hash_value([state.round, state.digest, verdict.vote.comment, edits])
        review = None
        if takes_review(session.policy.callables["revise"]):
            result, edits = self._apply_valid_edits(state, edits)
            if state.result is not None:
                restore_key_order(result, state.result)
            comments = list_comments(state, verdict.votes)
            review = Review(result, state.real_question.filled_in(edits), comments, self._bind_arguments())
            verdict = _record_passed_edits(state, verdict, edits)
        self._record_round(state, edits)
        shown_result = state.result.value if state.result else None
        masked_body = secrets.redact_in_task(get_description(state))
        state = transitions.record_previous_draft(state, masked_body, shown_result)

        def show_draft(draft: Draft) -> RequestState:
            fields = draft.load_fields()
            revision = Question(**fields) if draft.is_complete else self._build_change(fields)
            return self._start_round(state, verdict, revision)

        drafts = RoundDrafts(session, state.round + 1)
        has_run_before = state.try_number > 1 or bool(session.past_events)
        for draft in drafts.read_drafts() if has_run_before else ():
            # The latest usable draft that answers the same request for changes is shown again.
            if draft.key == key and (restored := self._restore_draft(drafts, draft, show_draft, state)):
                return restored
        revision = self._call_revise(state, verdict.vote.comment, review)
        next_round = self._start_round(state, verdict, revision)
        if isinstance(revision, QuestionChange):
            self._warn_about_replaced_files(revision.get_given_fields())
            drafts.keep_draft(next_round, self._replace_cursors(revision.get_given_fields()), key)
        else:
            fields = cast("Question", revision).model_dump(exclude={"assigned_users"})
            drafts.keep_draft(next_round, fields, key, is_complete=True)
        return next_round

    def _start_round(self, state: RequestState, verdict: Revised, revision: object) -> RequestState:
        """Return the state that asks about what ``revise`` has returned.

        :raises InvalidQuestion: If that is an invalid question.
        """
        rejected = state
        if state.result is not None and state.result.is_outdated:  # A retry has recovered a correction.
            rejected = self._content.apply_corrections(state, get_default_values(state.question.form))
        state = transitions.record_rejected_draft(state, timeouts.list_draft_digests(rejected))
        revised_fields = revision.get_given_fields() if isinstance(revision, QuestionChange) else {}
        if "attachments" in revised_fields:
            attachments = uploads.store_attachments(
                self._session.context["ti"], revised_fields["attachments"]
            )
            state = transitions.replace_attachments(state, attachments.files, attachments.real_hashes)
        revised_state = self._content.apply_revision(state, revision)
        new_question = revised_state.question
        options = state.question.options
        users = state.question.assigned_users
        if new_question.options != options or new_question.multiple:
            raise InvalidQuestion(f'"revise" must not change the options {list(options)!r}.')
        question = new_question.model_copy(update={"assigned_users": users})
        if problems := opening.find_question_problems(question):
            raise InvalidQuestion(" ".join(problems))
        state = apply_decision(state, replace(verdict, question=question), utcnow())
        state = opening.record_masked_values(state, question)
        if revised_state.held is not None:
            state = transitions.adopt_revised_result(state, revised_state, question)
        return transitions.set_deadline(state, self._session.arguments.compute_deadline())

    def _call_revise(self, state: RequestState, comment: str | None, review: Review | None) -> object:
        session = self._session
        task: Any = session.task
        task._expose_question(state)
        masked_body = task.body
        task.body = state.real_question.body
        try:
            return call_revise(session.policy.callables["revise"], session.context, comment, review)
        finally:  # Callbacks and listeners read the attribute too.
            task.body = masked_body

    def _warn_about_replaced_files(self, fields: Fields) -> None:
        """Log the task's own attachments that a draft hides, because they are usually its source."""
        own_files = self._session.arguments.attachments
        new_files = fields.get("attachments")
        if not new_files or not isinstance(own_files, Mapping):
            return
        if lost_names := [name for name in own_files if name not in new_files]:
            self._session.log.warning(
                "Reviewers do not see %s, because the attachments of a Question replace those of its task.",
                ", ".join(map(repr, lost_names)),
            )

    def _restore_draft(
        self,
        drafts: RoundDrafts,
        draft: Draft,
        show_draft: Callable[[Draft], RequestState],
        rejected: RequestState | None = None,
    ) -> RequestState | None:
        """Return the request that shows a stored draft, unless that differs from what users saw."""
        try:
            with self._undo_on_error(rejected):
                state = show_draft(draft)
                if not state.has_digest(draft.digest):
                    raise DraftUnavailable("its question has changed")
        except _DRAFT_ERRORS as error:
            drafts.log_lost_draft(error)
            return None
        self._session.log.info("Restored the draft of round %d from try %d.", state.round, draft.try_number)
        return state

    def _apply_valid_edits(self, state: RequestState, edits: dict[str, Any]) -> tuple[Any, dict[str, Any]]:
        """Return the result for ``revise``, and the edits that it has."""
        return None, edits

    def _record_round(self, state: RequestState, edits: Fields) -> None:
        """Keep what approvers have changed in the result."""

    def _bind_arguments(self) -> Fields:
        """Return the arguments of the task's function by name."""
        return {}

    def _build_change(self, fields: Fields) -> QuestionChange:
        """Return a stored partial question as a revision."""
        return _StoredChange(fields)

    def _replace_cursors(self, fields: Fields) -> Fields:
        """Return the fields with the rows of a query, which can be read only once."""
        return fields

    @contextlib.contextmanager
    def _undo_on_error(self, rejected: RequestState | None) -> Iterator[None]:
        """Put the rejected result back if a stored draft has replaced it, and then turns out unusable."""
        yield


class ResultReviser(Reviser):
    """Starts each round of ``@task.approval``.

    :param change_class: The ``Question`` of the decorators, which is in a higher layer.
    """

    def __init__(
        self, content: Content, held_result: HeldResult, change_class: Callable[..., QuestionChange]
    ) -> None:
        super().__init__(content)
        self._held_result = held_result
        self._change_class = change_class

    def start_first_round(
        self, call_function: Callable[[], Fields], build_state: Callable[[Fields], RequestState]
    ) -> RequestState:
        """Return the request with the first draft.

        A stored one is used only if a user has rejected or corrected it.
        """
        drafts = RoundDrafts(self._session, round_number=1)
        if draft := self._find_reviewed_draft(drafts):
            restored = self._restore_draft(drafts, draft, lambda draft: build_state(draft.load_fields()))
            if restored is not None:
                return restored
        fields = call_function()
        state = build_state(fields)
        self._warn_about_replaced_files(fields)
        is_never_shown = state.policy is opening.APPROVED_BY_RULE and state.try_number == 1
        if not is_never_shown:
            drafts.keep_draft(state, self._replace_cursors(fields))
        return state

    def _find_reviewed_draft(self, drafts: RoundDrafts) -> Draft | None:
        """Return the latest first draft that a user has rejected or corrected."""
        events = [event for event in self._session.past_events if not event.is_cleared]
        # A correction changes the digest, so the answers after it are matched by their try.
        reviewed_tries = {
            event.try_number
            for event in events
            if event.kind == "answer" and (event.is_correction or REJECT in event.answer.chosen_options)
        }
        if not reviewed_tries:
            return None
        answered_digests = {event.answer.digest for event in events}
        for draft in drafts.read_drafts():
            if draft.try_number in reviewed_tries and draft.digest in answered_digests:
                return draft
        return None

    def start_next_round(self, state: RequestState, verdict: Revised) -> RequestState:
        """Also mask the secrets of the rejected result, because the next draft may repeat them."""
        if state.result and state.result.is_outdated:
            state = self._held_result.store_corrections(state, get_default_values(state.question.form))
        for secret in self._held_result.recover_secrets(state):
            secrets.mask_in_logs(secret)
        return super().start_next_round(state, verdict)

    def _call_revise(self, state: RequestState, comment: str | None, review: Review | None) -> object:
        """Call ``revise``, and add the previous body to a new result that has none.

        The body is stored with the draft, so a draft that was shown without one is restored as it was.
        """
        revision = super()._call_revise(state, comment, review)
        if not isinstance(revision, QuestionChange):
            return revision
        fields = revision.get_given_fields()
        if "body" in fields or "result" not in fields:
            return revision
        body = self._find_own_body(state)
        if body is None or body == self._session.arguments.body:  # The decorator's body is the default.
            return revision
        return self._build_change({**fields, "body": body})

    def _find_own_body(self, state: RequestState) -> str | None:
        """Return the body that the Dag has provided in addition to the result."""
        if state.result is None:
            # In a request of an early release, the body may present the result.
            has_result = self._held_result.read_stored_result() is not None
            return None if has_result else state.real_question.body
        if not state.result.is_private:
            return None
        body = state.real_question.body or ""
        if state.result.notice:
            return body.removeprefix(state.result.notice).removeprefix("\n\n")
        return body

    def _apply_valid_edits(self, state: RequestState, edits: dict[str, Any]) -> tuple[Any, dict[str, Any]]:
        with contextlib.suppress(ValueError):  # Edits may be valid only together.
            return self._held_result.compute_release(state, edits).result, edits
        valid_edits: dict[str, Any] = {}
        for name, value in edits.items():
            try:
                self._held_result.compute_release(state, {**valid_edits, name: value})
            except ValueError:
                self._session.log.warning("revise does not get the edit of %r, because it is invalid.", name)
            else:
                valid_edits[name] = value
        return self._held_result.compute_release(state, valid_edits).result, valid_edits

    def _record_round(self, state: RequestState, edits: Fields) -> None:
        self._held_result.record_round(state, edits)

    def _bind_arguments(self) -> Fields:
        return bind_arguments(self._session.task, self._session.context)

    def _build_change(self, fields: Fields) -> QuestionChange:
        return self._change_class(**fields)

    def _replace_cursors(self, fields: Fields) -> Fields:
        proposal = self._held_result.latest_proposal
        if proposal is None:
            return fields
        converted = {"result": proposal.result, "before": proposal.before}
        return {name: converted.get(name, value) for name, value in fields.items()}

    @contextlib.contextmanager
    def _undo_on_error(self, rejected: RequestState | None) -> Iterator[None]:
        session = self._session
        extra_kwargs = dict(session.extra_kwargs)
        read_xcom = self._held_result.read_stored_result
        stored_values = {  # Airflow 3.1 logs a warning for a missing XCom.
            keys.XCom.PENDING_RESULT: read_xcom() if rejected else None,
            keys.XCom.BEFORE: read_xcom(keys.XCom.BEFORE) if rejected and rejected.files else None,
        }
        try:
            yield
        except _DRAFT_ERRORS:
            session.extra_kwargs = extra_kwargs
            for key, value in stored_values.items():
                session.context["ti"].xcom_push(key=key, value=prepare_for_xcom(value))
            raise


def _record_passed_edits(state: RequestState, verdict: Revised, edits: Fields) -> Revised:
    """Leave only these edits in the vote, and mask them, because the next round may have other masks."""
    mask_values = build_form_masker(secrets.redact_in_task, state.question.form, state)
    old_values = mask_values({name: verdict.vote.changed[name][0] for name in edits})
    new_values = mask_values(edits)
    changed = {name: (old_values[name], new_values[name]) for name in edits}
    vote = verdict.vote.model_copy(update={"changed": changed})
    return replace(verdict, vote=vote, votes=(*verdict.votes[:-1], vote))
