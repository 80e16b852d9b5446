"""Final rejections, and what ``revise`` is told."""

from __future__ import annotations

import functools
import json
from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from airflow_handoff._request.functions import call_revise, takes_review
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.presentation import rounds
from airflow_handoff.hitl.presentation.description import Circumstances, describe_request
from airflow_handoff.hitl.presentation.result import ENGLISH
from airflow_handoff.hitl.question import FINAL_KEY, Answer, FormField, Question, Respondent
from airflow_handoff.hitl.rounds import list_comments
from airflow_handoff.hitl.state import InvalidAnswer, RequestState, Revisions, ShownResult
from airflow_handoff.hitl.tables.authors import list_form_corrections
from airflow_handoff.hitl.transitions import record_previous_draft
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.hitl.verdict import Counted, Rejected, Revised, apply_decision, evaluate_event
from airflow_handoff.notifications.content import describe_event
from airflow_handoff.server.pages.request.round_changes import compare_with_previous_round

NOW = datetime(2027, 1, 4, tzinfo=UTC)
ANNOUNCED = Revisions(takes_review=True)
ACTIONS = {
    "changes": ("Reject", {}),
    "edits": ("Reject", {"text": "edited"}),
    "rejects": ("Reject", {FINAL_KEY: True}),
    "approves": ("Approve", {}),
    "corrects": ("Approve", {"text": "corrected"}),
    "raises": ("Approve", {"text": "Dear Kim,\nwe refund 200 EUR."}),
    "greets": ("Approve", {"text": "Hello Kim,\nwe refund 200 EUR."}),
    "approves-finally": ("Approve", {FINAL_KEY: True}),
    "sends-text": ("Reject", {FINAL_KEY: "false"}),
}


def play(steps, revisions=ANNOUNCED, **rules):
    """Return the state and the decision after votes such as ``ada changes, bob rejects``."""
    form = {"text": FormField("text", has_default=True, value="draft")}
    question = Question(subject="Send?", options=("Approve", "Reject"), form=form)
    policy = Rules(**{"max_rounds": 3, "required_approvals": 2} | rules)
    state = RequestState(
        approval_key="a", kind="approval", question=question, policy=policy, revisions=revisions
    )
    for step in steps.split(", "):
        user, action = step.split()
        option, values = ACTIONS[action]
        answer = Answer(
            chosen_options=(option,),
            params_input=values,
            respondent=Respondent.from_value(user),
            comment=step,
        )
        decision = evaluate_event(state, answer, NOW)
        if isinstance(decision, Revised):
            decision = replace(decision, question=question)
        state = RequestState.from_kwargs(apply_decision(state, decision, NOW).to_kwargs())
    return state, decision


@pytest.mark.parametrize(
    ("steps", "arguments", "expected"),
    [
        ("ada changes", {}, Revised),
        ("ada rejects", {}, Rejected),
        ("ada changes, ada changes, ada changes", {}, Rejected),
        ("ada rejects", {"required_rejections": 2}, Counted),
        ("ada rejects, bob changes", {"required_rejections": 2}, Revised),
        ("ada changes, bob rejects", {"required_rejections": 2}, Revised),
        ("ada changes, ada rejects, bob rejects", {"required_rejections": 2}, Rejected),
        ("ada rejects, ada rejects", {"required_rejections": 2}, Refused),
        ("ada rejects, ada changes", {"required_rejections": 2}, Refused),
        ("ada approves-finally", {}, Refused),
        ("ada sends-text", {}, Refused),
        ("ada rejects", {"revisions": None}, Refused),
        ("ada changes", {"revisions": None}, Revised),
        ("ada rejects", {"revisions": None, "max_rounds": 1}, Rejected),
    ],
)
def test_a_rejection_is_final_if_enough_votes_say_so(steps, arguments, expected):
    """The task must also have announced the flag."""
    assert type(play(steps, **arguments)[1]) is expected


def test_the_flag_is_no_form_value_and_is_stored_only_if_set():
    """Other votes keep their stored form."""
    final, plain = play("ada rejects, bob changes", required_rejections=3)[0].votes
    assert (final.final, final.params_input, final.changed) == (True, {"text": "draft"}, {})
    assert "final" not in plain.model_dump() | plain.plain.model_dump()


@pytest.mark.parametrize(
    ("revisions", "edits"), [(ANNOUNCED, {"text": ("draft", "edited")}), (Revisions(), {})]
)
def test_only_the_deciding_rejection_passes_on_its_edits(revisions, edits):
    """A function of two arguments gets none."""
    state, _ = play("ada edits, bob edits", revisions, required_rejections=2)
    assert [vote.changed for vote in state.earlier] == [{}, edits]


def test_each_comment_has_its_round():
    """A rejection that a correction has discarded does not end its round."""
    steps = "ada changes, bob corrects, ada changes, cleo edits, ada changes, bob corrects"
    state, _ = play(steps, required_rejections=2)
    comments = list_comments(state, state.votes)
    assert [comment.text for comment in comments] == steps.split(", ")
    assert [comment.round for comment in comments] == [1, 1, 1, 1, 2, 2]


@pytest.mark.parametrize("revisions", [ANNOUNCED, None])
def test_messages_mention_a_final_rejection_only_if_the_task_accepts_it(revisions):
    """An earlier worker announces nothing."""
    sentence = rounds.describe_plain_rejection(play("ada changes", revisions)[0])
    assert "1 round left" in sentence
    assert ("end the review" in sentence) == (revisions is not None)


def decorate(function, **supplied):
    """Wrap a function as a decorator does."""
    return functools.wraps(function)(lambda *args, **kwargs: function(*args, **kwargs, **supplied))


@pytest.mark.parametrize(
    ("function", "expected"),
    [
        (lambda context, comment: comment, "comment"),
        (lambda context, comment, tone="dry": tone, "dry"),
        (lambda *arguments: len(arguments), 2),
        (lambda context, comment, feedback: feedback, "review"),
        (lambda context, comment, *, review: review, "review"),
        (decorate(lambda context, comment, review: review), "review"),
        (decorate(lambda context, comment, session: session, session="session"), "session"),
    ],
)
def test_revise_gets_the_review_only_if_it_requires_it(function, expected):
    """Any function that works with two arguments still gets two."""
    assert call_revise(function, {}, "comment", "review" if takes_review(function) else None) == expected


@pytest.mark.parametrize(
    ("old", "new", "texts", "fields"),
    [
        ("20 EUR", "200 EUR", [("20 EUR", "200 EUR")], []),
        ({"value": "20 EUR"}, {"value": "200 EUR"}, [("20 EUR", "200 EUR")], []),
        ({"to": "Kim", "refund": 20}, {"to": "Kim", "refund": 30}, [], [("20", "30")]),
        ("Same", "Same", [], []),
    ],
)
def test_a_draft_is_compared_with_the_previous_round(old, new, texts, fields):
    """Only the comment that asked for it stands beside the changes, and the digest ignores them."""
    state, _ = play("ada changes, cleo corrects, bob changes")
    state = state.model_copy(update={"result": ShownResult(value=json.dumps(new))})
    compared = record_previous_draft(state, "", json.dumps(old))
    changes = compare_with_previous_round(compared, ENGLISH)
    assert [comment.text for comment in changes.comments] == ["bob changes"]
    assert (changes.texts, [(field.before, field.after) for field in changes.fields]) == (texts, fields)
    assert changes.note == "Not compared: the subject and the form."
    assert compared.has_digest(state.digest)


@pytest.mark.parametrize(
    ("old", "new", "is_masked"),
    [
        ("***Sorry!*** We pay 20.", "***Sorry!*** We pay 30.", False),
        ("Log in with ***", "Log in", False),
        ("***Sorry!*** Use ***", "Use ***", True),
        ({"urls": ["a://b:***@c/***"]}, {"urls": ["a://b:***@c/***"]}, True),
    ],
)
def test_masks_are_mentioned_only_if_they_can_hide_a_change(old, new, is_masked):
    """Bold italics are no mask."""
    state = play("ada changes")[0].model_copy(update={"result": ShownResult(value=json.dumps(new))})
    changes = compare_with_previous_round(record_previous_draft(state, "", json.dumps(old)), ENGLISH)
    assert ("Masked values" in changes.note) == is_masked


def test_a_removed_result_is_named():
    """``revise`` has returned ``Question(result=None)``."""
    state = record_previous_draft(play("ada changes")[0], "", '"20 EUR"')
    assert "The result was removed" in compare_with_previous_round(state, ENGLISH).note


@pytest.mark.parametrize(
    ("users", "steps", "fact"),
    [
        ("ada bob", "ada corrects", "the review, because only one vote is left"),
        ("ada bob", "ada changes", "new draft (2 rounds left), because changes have already been"),
        ("ada bob", "ada rejects", "new draft (2 rounds left) once 2 reviewers"),
        ("ada bob", "ada changes, bob changes, ada changes, bob changes", "the last round"),
        ("ada bob cleo", "ada corrects", "new draft (2 rounds left) once 2 reviewers"),
    ],
)
def test_every_channel_promises_a_draft_on_the_same_condition(users, steps, fact):
    """Airflow's tab, messages and the inbox have one button for a rejection, and the page has two."""
    state, _ = play(steps, first=tuple(map(Respondent.from_value, users.split())), required_rejections=2)
    assert fact in rounds.describe_plain_rejection(state)
    assert fact in rounds.describe_actions(state, has_voted=False)


def list_news(state, user):
    """Return the sentences with which a message asks a user."""
    description = describe_request(state.question, state, Circumstances(), NOW)
    return describe_event(state, description, {"event": "asked"}, Respondent.from_value(user), str, str)[1]


def test_a_message_quotes_only_the_vote_that_started_the_round():
    """The approval that a correction has discarded is no objection."""
    news = list_news(play("cleo changes, ada approves, bob corrects")[0], "ada")
    assert [line for line in news if "asked for" in line] == ["cleo asked for changes: cleo changes"]


def test_a_message_quotes_every_rejection_that_the_round_needed():
    """Without Ada's request, Bob's final rejection would not explain the new draft."""
    news = list_news(play("ada changes, bob rejects", required_rejections=2)[0], "cleo")
    assert news[1:3] == ("ada asked for changes: ada changes", "bob rejected the previous draft: bob rejects")


def test_each_correction_of_a_long_text_names_its_own_author():
    """Bob has changed only the greeting."""
    state, _ = play("ada raises, bob greets")
    first, second = list_form_corrections(state)
    assert (first.by, first.before, second.by, second.before) == ("ada", "draft", "bob", first.after)


def test_an_invalid_answer_does_not_replace_the_announcement_of_a_later_round():
    """Its user was told about it at the time."""
    invalid = InvalidAnswer(
        reasons=("too much",), respondent=Respondent.from_value("ada"), at=NOW.replace(day=3)
    )
    state = play("bob changes")[0].model_copy(update={"refused": (invalid,)})
    assert "This is round 2." in list_news(state, "ada")
