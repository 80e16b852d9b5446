"""Read a request in every channel, and find what disagrees with its story."""

from __future__ import annotations

import html
import re
from datetime import datetime
from typing import NamedTuple

from tests.model.audit_downloads import download_decisions
from tests.model.channels.story import DELEGATE, ESCALATED_USER, REQUESTER
from tests.model.history_pages import read_list_rows

from airflow_handoff.client import cli as client_cli
from airflow_handoff.client.mcp import _dump_request_with_text
from airflow_handoff.exceptions import HandoffError

_NAME = re.compile(rf"\b(?:ada|bob|cleo|dan|{DELEGATE}|{ESCALATED_USER}|{REQUESTER})\b")
_OUTDATED_ANSWER = "processing failed after the last answer, so that answer does not apply."
_ASKED_AGAIN = re.compile(r"asked again\. ([^.\n]*)\.")
_UNCOUNTED = re.compile(r"([^.\n]*) before this was restarted[^.\n]*\.")
_AWAITED_GROUP = re.compile(r"(?:waiting for|, and) (.*?) \((finance|security)\)")
_OUTCOME_WORDS = {
    "approved": "approved",
    "rejected": "rejected",
    "withdrawn": "withdr",
    "timed out": "timed out",
}


class Reading(NamedTuple):
    """What one channel shows.

    :param status: The words for the status.
    :param text: Everything, including the sums and the users who tried to answer.
    :param reader: The user whom it calls "you".
    :param names_voters: Whether it says who has approved a pending request.
    :param kind: ``page`` and ``message`` say more and less than the others about an earlier decision.
    """

    status: str
    text: str
    asked_at: str | None = None
    reader: str = ""
    names_voters: bool = True
    kind: str = ""


def strip_tags(markup):
    """Return the text of HTML, with a line for each paragraph or item."""
    return html.unescape(re.sub("<[^>]+>", "", re.sub("</(p|li|h2)>", "\n", markup)))


def _find(pattern, text):
    match = re.search(pattern, text, re.DOTALL)
    return match[1] if match else ""


def read_page(run, user):
    """Read the request page."""
    page = run.airflow.call(user, "GET", run.url).text
    heading = _find(r'<div class="heading">(.*?)<div class="(?:intro|decision|side)', page)
    status = "\n".join(re.findall(r'<(?:p|li)[^>]*class="status [^>]*>(.*?)</(?:p|li)>', heading))
    asked_at = _find(r'requested by.*?<time datetime="([^"]+)"', heading)
    shown = re.sub(
        r'<ol class="timeline">.*?</ol>|<details class="technical">.*?</details>', "", page, flags=re.DOTALL
    )
    return Reading(strip_tags(status), strip_tags(shown), asked_at, user, kind="page")


def read_list(run, user, path):
    """Read the first row of a list. A status that all rows share is below them."""
    page = run.airflow.call(user, "GET", f"/handoff/{path}&dag={run.dag_id}").text
    status = _find(r'<p class="status [^>]*>(.*?)</p>', page) or _find(r"</bdi>\. (.*?)\s*</span>", page)
    asked_at = None if "history" in path else _find(r'<td class="age"><time datetime="([^"]+)"', page)
    return Reading(strip_tags(status), strip_tags(page), asked_at, user, names_voters=False)


def read_airflow_page(run):
    """Read the body that the Airflow UI receives."""
    path = f"{run.path}/taskInstances/review/{run.map_index}/hitlDetails"
    body = (
        run.airflow.call("ada", "GET", path, headers={"sec-fetch-site": "same-origin"}).json().get("body")
        or ""
    )
    text = re.sub(r"[*\\]", "", body)
    if f"/handoff/answer?dag_id={run.dag_id}" not in body:
        return Reading("no link to the request page", text)
    return Reading("\n".join(line for line in text.splitlines() if not line.startswith(("|", "["))), text)


def read_json(detail):
    """Read the description that the REST API, ``--json`` and the MCP server return."""
    facts = detail.get("description") or {}
    text = "\n".join(
        [
            *(facts.get(name) or "" for name in ("asked_again", "notice", "at_deadline")),
            *facts.get("sums", ()),
        ]
    )
    return Reading("\n".join(facts.get("lines") or [facts.get("text", "")]), text, facts.get("asked_at"))


def read_mcp(run):
    """Return what the tool that shows a request does, with the client of the ``cli`` fixture."""
    with client_cli.create_client(None) as client:
        try:
            return read_json(_dump_request_with_text(client.show(run.name), client.base_url))
        except HandoffError as error:
            return Reading(str(error), "")


def read_message(text, reader=""):
    """Read the sentences above the subject of a message."""
    return Reading(text.partition("Approve the payment run")[0], text, reader=reader, kind="message")


def read_slack(run):
    """Read the first message to the channel, which is kept up to date."""
    header, *sections = (
        block for block in run.airflow.slack.message(run.channel)["blocks"] if "text" in block
    )
    text = "\n".join(block["text"]["text"] for block in sections)
    return Reading(
        sections[0]["text"]["text"] if sections else "", f"{header['text']['text']}\n{text}", kind="message"
    )


def read_channels(run, cli, story):
    """Return the reading of each channel that users can open at any time."""
    path = f"{run.api}/requests/review?map_index={run.map_index}"
    shown = cli("show", run.name).output
    readings = {
        "page": read_page(run, "bob"),
        "requester's page": read_page(run, REQUESTER),
        "Requested by me": read_list(run, REQUESTER, "inbox?view=asked"),
        "Airflow UI": read_airflow_page(run),
        "REST API": read_json(run.airflow.call("ada", "GET", path).json()),
        "handoff show": Reading(_find(r"\nstatus: +(.*?)\n\w", shown), shown.partition("\ntimeline:")[0]),
        "MCP": read_mcp(run),
    }
    if story.outcome:
        return readings | {"history": read_list(run, "bob", "history?order=newest")}
    pending = cli("pending", "--dag-id", run.dag_id).output
    status = _find(r"Approve \| Reject +(.*?)  ", pending)
    return readings | {
        "inbox": read_list(run, "bob", "inbox?view=all"),
        "handoff pending": Reading(status, pending, names_voters=False),
    }


def find_miscounts(run, story):
    """Yield each list that has a request twice, or a pending one among the closed."""
    closed_count = story.earlier_request_count + bool(story.outcome)
    record = run.airflow.call("bob", "GET", run.url.replace("/answer", "/record")).text
    _, about = download_decisions(run)
    counts = {
        "the History": len(read_list_rows(run)),
        "the record": record.count('<section class="card"'),
        "the export": int(about["Requests"]),
    }
    for name, count in counts.items():
        if count != closed_count:
            yield f"{name} has {count} closed requests instead of {closed_count}"
    details = run.airflow.call("ada", "GET", f"{run.path}/hitlDetails").json()
    if (len(details["hitl_details"]), details["total_entries"]) != (1, 1):
        yield f"Airflow lists {details['total_entries']} requests"


def find_disagreements(reading, story):
    """Yield each fact that a channel lacks, or states otherwise than the story."""
    status, text = (_normalize(part, reading.reader) for part in (reading.status, reading.text))
    if story.outcome:
        yield from _check_outcome(status, text, story)
    else:
        status = _UNCOUNTED.sub("", _ASKED_AGAIN.sub("", status))
        if story.plan.quorum != "anyone":  # It has no checklist.
            yield from _check_checklist(status, story, names_voters=reading.names_voters)
        yield from _check_earlier_decision(text, reading.kind, story)
        if (_OUTDATED_ANSWER in text) != story.has_outdated_answer:
            yield "whether the last answer applies is wrong"
        yield from _check_lost_objections(text, story)
        tried = set(_NAME.findall(" ".join(re.findall(r"([^.\n]*) tried to answer", text))))
        if tried != story.turned_away:
            yield f"{sorted(story.turned_away)} tried to answer, but it names {sorted(tried)}"
    if story.plan.has_table and story.outcome in (None, "approved") and story.total not in text:
        yield f"the sum {story.total} is missing"
    if reading.asked_at == "":
        yield "it does not say when it was asked"
    elif reading.asked_at is not None:
        earliest, latest = story.asked_between
        if not earliest <= datetime.fromisoformat(reading.asked_at.replace("Z", "+00:00")) <= latest:
            yield f"it was asked by {latest}, not at {reading.asked_at}"


def _normalize(text, reader):
    """Reduce each name to the username."""
    text = re.sub(r" example(?: \((?!finance|security)\w+\))?", "", text.lower())
    text = text.replace("answer: approve by", "approved by").replace("answer: reject by", "rejected by")
    text = re.sub(r"\((for \w+)\)", r"\1", text)
    return re.sub(r"\byou\b(?! triggered)", reader or "you", text)


def _list_actors(phrase):
    """Return the users who acted, without those for whom they did."""
    return set(_NAME.findall(re.sub(r" for \w+", "", phrase)))


def _check_outcome(status, text, story):
    if leftover := re.search(r"\d of \d:[^\n]*needs[^\n]*|waiting for [^\n]*", text):
        yield f"it is {story.outcome}, but it says {leftover[0]!r}"
    if _OUTCOME_WORDS[story.outcome] not in status and not (story.has_timed_out and "timed out" in status):
        yield f"it is {story.outcome}, but its status is {status!r}"
    if story.has_timed_out != bool(re.search("timed out|on timeout", status)):
        yield f"whether it has timed out is wrong in {status!r}"
    sentence = status.strip().partition("\n")[0]
    if not story.has_timed_out and _list_actors(sentence) != story.deciders:
        yield f"{sorted(story.deciders)} have decided, but its status is {status!r}"


def _check_earlier_decision(text, kind, story):
    decision = story.earlier_decision
    sentence = _find(_ASKED_AGAIN.pattern, text.replace(f"asked again. {_OUTDATED_ANSWER}", ""))
    if not (decision and decision.outcome in sentence):
        if decision or sentence:
            yield f"its earlier decision is {decision}, but it says {sentence!r}"
        return
    details = (_list_actors(sentence), "with 1 change" in sentence, "payment run" in sentence)
    expected = (decision.deciders, decision.is_corrected, decision.has_other_subject)
    if details != ((set(), False, False) if kind == "message" else expected):
        yield f"the details of {decision} are wrong in {sentence!r}"
    phrase, is_expected = "already done, and may be repeated: pay", story.was_paid and kind == "page"
    if story.plan.shape == "mapped":  # Its outputs are chained, so no payment belongs to a rejected item.
        phrase = "already done for at least one item"
        is_expected &= decision.outcome == "approved"
    if (phrase in text) != is_expected:
        yield "whether pay had succeeded is wrong"


def _check_lost_objections(text, story):
    objectors = {user for user, _ in story.lost_objections}
    if (named := _list_actors(" ".join(_UNCOUNTED.findall(text)))) != objectors:
        yield f"the answers of {sorted(objectors)} were not counted, but it names {sorted(named)}"
    if story.stops_automatic_approval and "approved automatically" in text:
        yield "it promises an approval, but the timeout would fail"
    if not story.stops_automatic_approval and "the request expires, because" in text:
        yield "it says that an answer stops the timeout, but none does"


def _check_checklist(status, story, *, names_voters):
    lines = _parse_checklist(status)
    is_short = bool(_AWAITED_GROUP.search(status))  # It has no counts, and omits complete groups.
    expected_lines = {
        label.lower(): (counts, story.list_awaited()[label])
        for label, counts in story.count_approvals().items()
    }
    for label, (expected_counts, awaited) in expected_lines.items():
        counts, phrase = lines.get(label, (None, ""))
        if is_short:
            phrase = {group: users for users, group in _AWAITED_GROUP.findall(status)}.get(label, "")
            counts = expected_counts if bool(phrase) == (expected_counts[0] < expected_counts[1]) else None
        names = set(_NAME.findall(phrase))
        omitted_count = int(_find(r"(\d) others", phrase) or 0)
        if (
            counts != expected_counts
            or not names <= awaited
            or len(names) + omitted_count < len(awaited - {DELEGATE})
        ):
            yield f"{label or 'it'} has {expected_counts} and waits for {sorted(awaited)}, not {status!r}"
        elif not omitted_count and names != awaited:
            yield f"{sorted(awaited - names)} can also answer, unlike in {status!r}"
        is_each_needed = expected_counts[1] - expected_counts[0] >= len(awaited - {DELEGATE}) > 1
        if len(awaited - {DELEGATE}) > 1 and is_each_needed != (" and " in phrase):
            yield f"whether each of {sorted(awaited)} is required is wrong in {status!r}"
    for verb, approves in (("approved", True), ("rejected", False)):
        votes = re.sub(rf"{verb} for \w+", verb, status)
        voters = _list_actors(" ".join(re.findall(rf"((?:\w+(?: for \w+)?(?:, | and )?)+) {verb}", votes)))
        if (names_voters or not approves) and voters != story.list_voters(approves=approves):
            yield f"{sorted(story.list_voters(approves=approves))} have {verb}, not {status!r}"


def _parse_checklist(status):
    """Return the counts of each line, and the phrase that names who is awaited."""
    if short := re.search(r"waiting for ([^.\n]*), (\d) of (\d)", status):
        return {"": ((int(short[2]), int(short[3])), short[1])}
    lines = {}
    pattern = (
        r"(finance|security|approvals) \(?(\d) of (\d)(?: approvals?\))?:?"
        r"(.*?)(?=(?:finance|security) \(\d|\n|$)"
    )
    for label, filled, required, rest in re.findall(pattern, status):
        phrase = re.sub(r"[^.]* approved(?: for \w+)?\.", "", rest).partition(".")[0]
        lines[label.replace("approvals", "")] = ((int(filled), int(required)), phrase)
    if lines:
        return lines
    # There is a line for each required user.
    approval_count = len(re.findall(r" approved(?: for \w+)?\.", status))
    awaited = re.findall(r"waiting for ([^.\n]*)\.", status)
    return {"": ((approval_count, approval_count + len(awaited)), " and ".join(awaited))}
