"""A refusal gives back all that the user has typed, except passwords."""

from __future__ import annotations

import html
import re
from datetime import datetime, timedelta

import pytest

pytest.importorskip("airflow.models.hitl", reason="needs Airflow")

from dev import rows
from tests.unit.server.pages.forms import form_of, send
from tests.unit.server.pages.links import EVIL, MONA, _keys, address, linked, token_of  # noqa: F401

from airflow_handoff._store import records
from airflow_handoff.hitl.fields import CANONICAL
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import FormField, Respondent
from airflow_handoff.server.pages import forms, link
from airflow_handoff.server.pages.request.controls import Form
from airflow_handoff.server.pages.unsent.browser_storage import BrowserDraft
from airflow_handoff.server.pages.unsent.form_input import FormInput
from airflow_handoff.server.pages.unsent.table_input import UnsentEdits
from airflow_handoff.server.pages.unsent.unsent_input import read_unsent_input, sign_inputs
from airflow_handoff.server.services.request import StoredRequest

TEAM = (MONA, *map(Respondent.from_value, ("admin", "bob")))
TEXT = {"type": "string"}
LETTER = "Dear Zoë,\n\n" + "  We refund 20.50 EUR. " * 400 + EVIL
COMMENT = "Too formal.\n" * 30 + "Shorten it."
FOOTER = "This footer is long enough for a box of its own.\nNo one edits it."
TYPED = {
    "field-0": LETTER.replace("\n", "\r\n"),
    "field-1": FOOTER.replace("\n", "\r\n"),
    "field-2": "hunter-pin",
    "field-3-0": "hunter-key",
    "field-4": '{"password": "hunter-json"}',
    "comment": COMMENT,
    "option": "Approve",
}


def build_question(reply="Dear customer,\nsorry."):
    fields = [
        ("reply", TEXT, reply),
        ("footer", TEXT, FOOTER),
        ("pin", TEXT | {"format": "password"}, "old"),
        ("login", {"type": "object", "properties": {"api_key": TEXT}}, {"api_key": "old"}),
        ("extra", {"type": "object"}, {}),
    ]
    form = {name: FormField(name, schema, has_default=True, value=value) for name, schema, value in fields}
    return rows.build_question(form=form, assigned_users=TEAM)


def read_boxes(response, prefix="unsent-"):
    pattern = f'<textarea id="{prefix}[^>]*>\n(.*?)</textarea>'
    return [html.unescape(text) for text in re.findall(pattern, response.text, re.DOTALL)]


async def cause_refusal(cause, api, dag_id, monkeypatch):
    if cause in ("answered", "finished"):
        rows.answer_directly(dag_id, "run", "ask", ["Reject"], {})
    if cause == "finished":
        rows.change_task(dag_id, "run", "ask", state="success", next_kwargs=None)
    elif cause == "corrected":
        values = {"reply": "Hello,\nBob", "pin": "new", "login": {"api_key": "new"}, "extra": {"a": 1}}
        assert (await api.patch(dag_id, "ask", ["Approve"], values, user="bob")).is_success
        rows.count_vote(dag_id, "run", "ask")
    elif cause == "new round":
        rows.ask_again(dag_id, "run", "ask", build_question("Hello,\nagain"))
    elif cause == "cleared":
        rows.clear_task(dag_id, "run", "ask")
    elif cause == "deleted":
        rows.remove_task(dag_id, "run", "ask")
    elif cause == "expired":
        monkeypatch.setattr(forms, "TOKEN_LIFETIME_SECONDS", -1)


@pytest.mark.asyncio
@pytest.mark.parametrize("by_link", [False, True])
@pytest.mark.parametrize(
    "cause", ["answered", "finished", "corrected", "new round", "cleared", "deleted", "expired"]
)
async def test_a_refusal_offers_the_whole_input_without_passwords(api, dag_id, monkeypatch, cause, by_link):
    token = token_of(*linked(dag_id, asked=build_question(), policy=Rules(required_approvals=2, first=TEAM)))
    page = await api.call("GET", f"/handoff/link?token={token}" if by_link else address(dag_id))
    await cause_refusal(cause, api, dag_id, monkeypatch)
    refusal = await send(api, "/handoff/link" if by_link else address(dag_id), form_of(page) | TYPED)
    assert refusal.is_client_error
    assert read_boxes(refusal) + read_boxes(refusal, "comment") == [LETTER, COMMENT]
    assert LETTER not in read_boxes(refusal, "field-")
    assert "hunter" not in refusal.text
    assert "is now “***”" not in refusal.text
    assert "<script>alert" not in refusal.text


@pytest.mark.asyncio
async def test_an_expired_link_offers_the_input(api, dag_id, monkeypatch):
    class Tomorrow(datetime):
        @classmethod
        def now(cls, tz=None):
            return datetime.now(tz) + timedelta(days=1)

    page = await api.call("GET", f"/handoff/link?token={token_of(*linked(dag_id, asked=build_question()))}")
    monkeypatch.setattr(link, "datetime", Tomorrow)
    refusal = await send(api, "/handoff/link", form_of(page) | TYPED, user=None)
    assert (refusal.status_code, read_boxes(refusal)) == (410, [LETTER, COMMENT])
    assert "not saved" in refusal.text
    assert 'target="_blank"' in refusal.text


@pytest.mark.asyncio
@pytest.mark.parametrize(("user", "changed"), [("bob", {}), ("admin", {"mark": "forged"})])
async def test_an_expired_page_needs_a_genuine_token(api, dag_id, monkeypatch, user, changed):
    linked(dag_id, asked=build_question())
    page = await api.call("GET", address(dag_id))
    monkeypatch.setattr(forms, "TOKEN_LIFETIME_SECONDS", -1)
    for path in (address(dag_id), "/handoff/link"):
        refusal = await send(api, path, form_of(page) | TYPED | changed, user)
        assert (refusal.status_code, read_boxes(refusal)) == (403, [])


@pytest.mark.asyncio
async def test_a_disabled_checkbox_is_no_edit(api, dag_id):
    flag = FormField("urgent", {"type": "boolean"}, has_default=True, value=True)
    linked(dag_id, asked=rows.build_question(form={"urgent": flag}))
    page = await api.call("GET", address(dag_id), user="viewer")
    response = await send(api, address(dag_id), form_of(page) | {"go": "back"}, "viewer")
    assert (response.status_code, 'id="unsent"' in response.text) == (200, False)


@pytest.mark.asyncio
async def test_going_back_to_a_closed_request_explains_the_input(api, dag_id, monkeypatch):
    linked(dag_id, asked=build_question())
    page = await api.call("GET", address(dag_id))
    await cause_refusal("finished", api, dag_id, monkeypatch)
    response = await send(api, address(dag_id), form_of(page) | {"field-0": LETTER, "go": "back"})
    assert (read_boxes(response), 'id="notice"' in response.text) == ([LETTER], True)


@pytest.mark.asyncio
async def test_an_outdated_browser_copy_repeats_no_password(api, dag_id):
    rows.add_task(dag_id, "run", "gate", asked=build_question())
    request = StoredRequest.from_record(records.read_request(dag_id, "run", "gate", -1))
    fields = {name: [text] for name, text in TYPED.items() if name.startswith("field-")}
    fields |= {"field-0": ["Dear Zoë"], "field-9": ["hunter-removed"]}
    copy = BrowserDraft(owner="mona", ti_id="an earlier attempt", digest="earlier", fields=fields)
    user_input = FormInput.from_browser_draft(request, copy, shows_typed_secrets=False)
    reported = str([user_input.conflicts, user_input.lost_texts])
    assert "Dear Zoë" in reported
    assert "hunter" not in reported


def test_an_expired_table_offers_its_cells_without_masked_ones(monkeypatch):
    cells = {
        "reply": (["Hi"], [LETTER]),
        "url": (["u:***@db"], ["u:hunter@db"]),
        "password": ([""], ["hunter"]),
    }
    form_data = forms.FormData(draft=UnsentEdits({"A1": cells}, {"A2": "Duplicate"}).to_signed_text())
    monkeypatch.setattr(forms, "TOKEN_LIFETIME_SECONDS", -1)
    unsent = read_unsent_input(form_data)
    assert unsent.texts == [("A1, reply", LETTER)]
    assert unsent.lines == ["A1, url: “***”", "A1, password: “***”", "A2 excluded: Duplicate"]


@pytest.mark.parametrize(
    ("was_checked", "sent", "line"),
    [(True, {}, "Urgent: “not checked”"), (False, {"field-0": "true"}, "Urgent: “checked”")],
)
def test_a_changed_checkbox_is_described_by_its_state(was_checked, sent, line):
    flag = FormField("urgent", {"type": "boolean"}, has_default=True, value=was_checked)
    inputs = sign_inputs(Form({"urgent": flag}, CANONICAL))
    assert read_unsent_input(forms.FormData({"inputs": inputs, **sent})).lines == [line]


def test_a_large_form_describes_its_texts_in_little_space():
    row = {"type": "object", "properties": dict.fromkeys("abc", TEXT)}
    lines = [dict.fromkeys("abc", str(number)) for number in range(1000)]
    fields = {
        "lines": FormField("lines", {"type": "array", "items": row}, has_default=True, value=lines),
        "note": FormField("note", TEXT, has_default=True, value=""),
    }
    inputs = sign_inputs(Form(fields, CANONICAL))
    assert len(inputs) < 8000
    assert read_unsent_input(forms.FormData({"inputs": inputs, "field-1": LETTER})).texts == [
        ("Note", LETTER)
    ]
