"""What each person is told of a request and of what becomes of it, with links that are theirs alone."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

from pydantic_core import to_jsonable_python

from airflow_handoff._airflow import accounts
from airflow_handoff.compat import comms, secrets, settings
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import links, markdown, revocations, text
from airflow_handoff.hitl.people import MayAnswer, MayNot, at_level, eligibility, listed, open_to, turns
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.token import LinkClaim, LinkKeys
from airflow_handoff.hitl.votes import corrections, progress

if TYPE_CHECKING:
    from airflow.sdk import Context

log = logging.getLogger(__name__)

#: Events after which nobody can answer any more.
ENDED = ("answered", "timed_out", "cancelled")
#: Mail programs hide the end of a long mail, and with it the ways to answer.
MOST_BODY = 20_000
#: A longer configuration of a run is read on its page.
MOST_CONF = 4_000


class NothingAsked(HandoffError):
    """A notifier was called by a task that asks nobody, or of another package."""


@dataclass(frozen=True)
class Letter:
    """What one person is told.

    :param person: ``None`` for a channel that many people read.
    :param address: where it goes, as the notifier's service has it.
    :param subject: of the request.
    :param body: of the request, as Markdown.
    :param options: what can be chosen.
    :param page: the answer page, for people who log in.
    :param link: what to follow: the signed link of the person, else the page.
    :param option_links: for each option a link that offers it only; empty where links are not signed.
    :param signed: whether *link* answers without a login.
    :param deadline: until when, with time zone.
    :param facts: the whole request as a mapping, for programs.
    :param event: ``asked``, ``reminded``, ``escalated``, ``answered``, ``timed_out`` or ``cancelled``.
    :param mark: the same in a few words, ``Approved by ada``; empty where a question is asked first.
    :param news: what there is to say beside the question, sentence by sentence.
    :param is_open: whether the reader can answer now.
    :param on_behalf_of: who is away and has asked the reader to answer.
    :param body_text: the body without marks of Markdown; ``body_html`` is for readers of HTML.
    :param started_by: who has started the run, or what; *started_at* when.
    :param run_page: Airflow's page of the run; *task_page* that of the task, which begins with its log.
    :param conf: the configuration of the run as Markdown, without its secrets; not for channels.
    :param thread: what this one answers: by what the service knows the first message to this address.
    """

    person: Respondent | None
    address: str
    subject: str
    body: str
    options: tuple[str, ...]
    page: str
    link: str = field(repr=False)
    option_links: Mapping[str, str] = field(default_factory=dict, repr=False)
    signed: bool = False
    deadline: datetime | None = None
    facts: Mapping[str, Any] = field(default_factory=dict, repr=False)
    event: str = "asked"
    mark: str = ""
    news: tuple[str, ...] = ()
    is_open: bool = True
    on_behalf_of: Respondent | None = None
    body_text: str = ""
    started_by: str = ""
    started_at: datetime | None = None
    run_page: str = ""
    task_page: str = ""
    conf: str = ""
    thread: str = ""

    @property
    def body_html(self) -> str:
        """The body as HTML that is safe to show; the end of a long one is on the page."""
        if len(self.body) <= MOST_BODY:
            return markdown.as_html(self.body)
        return markdown.as_html(self.body[:MOST_BODY]) + "<p><em>The rest is on the page.</em></p>"

    @property
    def conf_html(self) -> str:
        """The configuration of the run as HTML."""
        return markdown.as_html(self.conf)

    @property
    def conf_text(self) -> str:
        """The same as plain text."""
        return markdown.as_text(self.conf)


def request_of(context: Context) -> RequestState:
    """Return what the task of *context* asks.

    :raises NothingAsked: if it asks nothing.
    """
    state = getattr(context["task"], "current_request", None)
    if not isinstance(state, RequestState):
        raise NothingAsked(
            f"Task {getattr(context['task'], 'task_id', '?')!r} asks nobody: this notifier is for the "
            "`notifiers` of the operators of airflow_handoff.operators.hitl."
        )
    return state


def happened(context: Context) -> Mapping[str, Any]:
    """Return what a notifier is called for: its ``event``, and what is known of it."""
    found = context.get("handoff")
    return found if isinstance(found, Mapping) else {"event": "asked"}


def readers(context: Context, now: datetime | None = None) -> dict[Respondent, str]:
    """List who is to hear of what has happened, with the address of mail that the auth manager tells, if any.

    Whoever may answer now is told once, and reminded; the outcome goes to all who were told, and to who
    started the run.
    """
    state, event = request_of(context), happened(context)["event"]
    able = turns(state, now or datetime.now(timezone.utc))
    if event in ENDED:
        told = [one for one in open_to(state) if one.id in state.told] or list(able)
        return {**_starter(context), **dict.fromkeys(told, "")}
    due = [one for one, giver in able.items() if state.vote_of(giver or one) is None]
    new = [one for one in due if state.told.get(one.id) != state.digest]
    return dict.fromkeys(due if event == "reminded" or (event == "escalated" and not new) else new, "")


def _starter(context: Context) -> dict[Respondent, str]:
    name = getattr(context.get("dag_run"), "triggering_user_name", None)
    if not name:
        return {}
    found = accounts.ask_starter(context["ti"])
    return {Respondent.of(found[0]): found[0]["mail"]} if len(found) == 1 else {Respondent.of(name): ""}


def letters(
    context: Context,
    addresses: Mapping[str, str] | None = None,
    *,
    shared: Sequence[str] = (),
    people: Iterable[Any] | None = None,
    address_of: Any = None,
    signed: bool = True,
    base_url: str | None = None,
    now: datetime | None = None,
) -> list[Letter]:
    """Return one letter for each person who has an address, and one for each shared place.

    Somebody who has left, and could not answer, gets none where the api-server knows: under FAB.

    A link is signed for one person and goes to that person's own address only: in a place that many read, it
    would let all of them answer as that one. None is signed for who cannot answer now.

    :param addresses: where each person is reached, by id or name.
    :param shared: places that many read; they get the page's address.
    :param people: who is told, of everything; :func:`readers` where left out.
    :param address_of: for a person without an entry, returns an address or ``None``.
    :param signed: whether to sign where the operator allows it.
    :param base_url: where people reach Airflow; ``[api] base_url`` where left out.
    :raises NothingAsked: if the task asks nothing.
    :raises airflow_handoff.hitl.token.NoKey: if a link is to be signed and there is no key.
    """
    state, at, places = request_of(context), now or datetime.now(timezone.utc), addresses or {}
    whom = readers(context, at) if people is None else dict.fromkeys(map(Respondent.of, people), "")
    where = _Where(context, state, base_url, at)
    keys = LinkKeys.parse(secrets.link_keys()) if signed and state.signed_links else None
    for key in keys.keys if keys else ():
        secrets.mask(key)
    found = [where.letter(None, place, None) for place in shared]
    # Whom an author names to read along need not have an account.
    gone = _left(context, tuple(whom)) if keys or people is None else ()
    for person, mail in whom.items():
        if person.id in gone:
            log.warning("%s is not told: nobody has an active account of this id or name.", person.name)
            continue
        address = places.get(person.id) or places.get(person.name)
        for one in (person, Respondent.of(mail)) if address_of else ():
            address = address or address_of(one)
        # The auth manager may call who started the run otherwise than the Dag author did.
        if address and (where.is_open or address not in [letter.address for letter in found]):
            found.append(where.letter(person, address, keys))
    return found


def _left(context: Context, people: Sequence[Respondent]) -> Sequence[str]:
    try:
        return comms.pull_plainly(context["ti"], revocations.key_of(people)) or () if people else ()
    except Exception as error:
        log.debug("Who has left cannot be asked: %s", error)
        return ()


class _Where:
    """One request, what has happened to it, and the addresses that lead to it."""

    def __init__(self, context: Context, state: RequestState, base_url: str | None, now: datetime) -> None:
        from airflow.configuration import conf

        self._ti: Any = context["ti"]
        self._run: Any = context.get("dag_run")
        self._state = state
        self._base = base_url or conf.get("api", "base_url", fallback="") or ""
        self._now = now
        self._event = happened(context)
        self._body = markdown.as_text(state.question.body)
        kind = getattr(self._run, "run_type", None)
        name = getattr(self._run, "triggering_user_name", None)
        self._started_by = text.starter(name, getattr(kind, "value", kind))
        given = secrets.redacted(to_jsonable_python(getattr(self._run, "conf", None) or {}, fallback=str))
        shown = text.of_value(given) if given else ""
        self._conf = shown if len(shown) <= MOST_CONF else ""
        self.is_open = self._event["event"] not in ENDED

    def letter(self, person: Respondent | None, address: str, keys: LinkKeys | None) -> Letter:
        state, question, event = self._state, self._state.question, self._event["event"]
        place: dict[str, Any] = {
            "dag_id": self._ti.dag_id,
            "run_id": self._ti.run_id,
            "task_id": self._ti.task_id,
            "map_index": -1 if self._ti.map_index is None else self._ti.map_index,
        }
        task_page = links.below(self._base, links.task_path(**place), urlencode(comms.region(self._ti)))
        if (iteration := comms.iteration(self._ti)) is not None:
            place["iteration"] = iteration
        page = links.answer_page_url(self._base, **place)
        started_at = getattr(self._run, "start_date", None)
        may = eligibility(state, person, self._now, admitted=True) if person and self.is_open else MayAnswer()
        giver = may.on_behalf_of if isinstance(may, MayAnswer) else None
        is_open = self.is_open and isinstance(may, MayAnswer)
        link, by_option, signed = page, {}, False
        if person is not None and keys is not None and is_open:
            link, signed = self._signed(keys, person, None), True
            if not question.multiple:
                by_option = {option: self._signed(keys, person, option) for option in question.options}
        mark, news = self._news(giver or person)
        if isinstance(may, MayNot):
            news = (*news, may.reason)
        facts = {
            **place,
            "try_number": state.try_number,
            "approval_key": state.approval_key,
            "kind": state.kind,
            "subject": question.subject,
            "body": question.body,
            "options": list(question.options),
            "multiple": question.multiple,
            "person": person.model_dump() if person else None,
            "deadline": state.deadline.isoformat() if state.deadline else None,
            "page": page,
            "link": link,
            "option_links": by_option,
            "signed": signed,
            "event": event,
            "open": is_open,
            "news": list(news),
            "started_by": self._started_by,
            "started_at": started_at.isoformat() if started_at else None,
        }
        return Letter(
            person=person,
            address=address,
            subject=question.subject,
            body=question.body or "",
            options=question.options,
            page=page,
            link=link,
            option_links=by_option,
            signed=signed,
            deadline=state.deadline,
            facts=facts,
            event=event,
            mark=mark,
            news=news,
            is_open=is_open,
            on_behalf_of=giver,
            body_text=self._body,
            started_by=self._started_by,
            started_at=started_at,
            run_page=links.below(self._base, links.run_path(self._ti.dag_id, self._ti.run_id), ""),
            task_page=task_page,
            conf=self._conf if person else "",
        )

    def _news(self, person: Respondent | None) -> tuple[str, tuple[str, ...]]:
        """Say in a few words, and in sentences, what has happened.

        :param person: who is told, or for whom they answer.
        """
        state, event = self._state, self._event
        said, by, comment = event.get("said", ""), event.get("by"), event.get("comment")
        quoted = (f"{by or 'Somebody'} says: {comment}",) if comment else ()
        far = progress(state, self._now)
        so_far = (far.sentence,) if far and state.votes else ()
        match event["event"]:
            case "answered" if state.kind in ("hitl", "branch"):
                return f"Answered by {by}" if by else "Answered", (f"Answer: {said}.", *quoted)
            case "answered" | "cancelled" if said:
                mark = f"{said[:1].upper()}{said[1:]}"
                return mark, (f"{mark}.", *quoted)
            case "timed_out":
                by_default = f": {said}" if event.get("chosen") else ""
                return "Time is up", (f"Nobody has decided in time{by_default}.",)
            case "cancelled":
                return "Withdrawn", (
                    "The task was cleared or failed: what was asked before does not count any more. "
                    "What it asks now comes in a message of its own.",
                )
            case "reminded":
                return "Reminder", ("This still waits for an answer.", *so_far)
        able = at_level(state.policy, state.level) if state.policy and state.level else ()
        if state.policy and able and not (person and person.is_one_of(at_level(state.policy, 0))):
            if person and person.is_one_of(able):
                return "Your turn", ("There is no decision so far, and now it is your turn.", *so_far)
            names = listed([one.name for one in able])
            return "Escalated", (f"There is no decision so far: {names} may answer now.", *so_far)
        refused = state.refused[-1] if state.refused else None
        if refused and person and refused.respondent and refused.respondent.is_same_as(person):
            return "Still open", (f"Your answer was not taken: {' '.join(refused.reasons)}",)
        if (changed := corrections(state)) or state.round > 1:
            return "Changed", (*changed, *_wish(state), *so_far)
        return "", so_far

    def _signed(self, keys: LinkKeys, person: Respondent, option: str | None) -> str:
        ends = self._now + timedelta(seconds=settings.number("link_lifetime"))
        if self._state.deadline is not None:
            ends = min(ends, self._state.deadline)
        question = self._state.question
        token = keys.sign(
            LinkClaim(
                ti_id=str(self._ti.id),
                digest=self._state.digest or question.digest,
                person=person,
                expires_at=ends,
                option=option,
                made_at=self._now,
            )
        )
        # No log may tell it: whoever reads it could answer.
        secrets.mask(token)
        return links.signed_link_url(self._base, token)


def _wish(state: RequestState) -> tuple[str, ...]:
    """Return what was said with the Reject that asked for changes."""
    last = state.earlier[-1] if state.round > 1 and state.earlier else None
    if last is None or not last.comment:
        return ()
    return (f"{last.respondent.name if last.respondent else 'Somebody'} asked for changes: {last.comment}",)
