"""Tasks and the API server mask by the same rule."""

from __future__ import annotations

import hashlib

import pytest
from airflow.sdk import DAG
from airflow.sdk._shared.secrets_masker import mask_secret
from dev.process_state import create_process_state, switch_process
from pydantic import BaseModel, Field, computed_field
from tests.unit.results.approvals import Approval

from airflow_handoff.compat.secrets import redact_on_server
from airflow_handoff.hitl.masking import build_form_masker
from airflow_handoff.hitl.question import FormField
from airflow_handoff.hitl.shown_masks import ShownMasks
from airflow_handoff.operators.hitl import ApprovalOperator

SECRET = "made-up:secret"
PIN = {"type": "string", "format": "password"}


class Job(BaseModel):
    """Only its calculated field has the secret."""

    name: str = "load"
    size: int = 1

    @computed_field
    def command(self) -> str:
        """Build new text around the secret after each correction."""
        return f"load -n {self.size} -p {SECRET}"


class Card(BaseModel):
    """Its field is secret only because of its format."""

    pin: str = Field(json_schema_extra={"format": "password"})


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("total_tokens", 40, 40),
        ("token_count", 40, 40),
        ("promptTokenCount", 40, 40),
        ("tokens_per_second", 1.5, 1.5),
        ("token_id", 7, 7),
        ("has_password", False, False),
        ("password", None, None),
        ("token_usage", {"n": 1, "secret": 2, "by": "x"}, {"n": 1, "secret": "***", "by": "***"}),
        ("password", 1234, "***"),
        ("secret", {"token_count": 1}, {"token_count": "***"}),
        ("secret_key", 1234, "***"),
        ("api_token", 1234, "***"),
        ("api_tokens", [1234], ["***"]),
        ("token_id", "abc", "***"),
    ],
)
def test_counts_and_flags_are_shown_and_secrets_are_not(driver, name, value, expected):
    """The rule is the same for fields and columns."""
    assert Approval(driver, {name: value}).shown == {name: expected}
    assert Approval(driver, [{"id": 1, name: value}], row_key="id").shown[0][name] == expected
    assert build_form_masker(redact_on_server, {})({name: value}) == {name: expected}


@pytest.mark.parametrize(
    ("schema", "value", "expected"),
    [
        (PIN, "1234", "***"),
        (PIN, "", ""),
        (PIN, {"wrong": "type"}, "***"),
        ({"anyOf": [PIN, {"type": "null"}]}, "1234", "***"),
        ({"items": {"properties": {"pin": PIN}}}, [{"pin": "1", "by": "a"}], [{"pin": "***", "by": "a"}]),
        ({"prefixItems": [{}, PIN]}, ["a", "1", "b"], ["a", "***", "b"]),
        ({"additionalProperties": {"$ref": "#/$defs/p"}, "$defs": {"p": PIN}}, {"a": "1"}, {"a": "***"}),
    ],
)
def test_the_password_format_is_masked_at_any_depth(schema, value, expected):
    """An empty field has nothing to hide."""
    mask_values = build_form_masker(redact_on_server, {"card": FormField("card", schema)})
    assert mask_values({"card": value}) == {"card": expected}


def test_the_key_of_a_row_is_not_a_sensitive_name():
    """Its columns are."""
    masked = build_form_masker(redact_on_server, {})({"row_changes": {"Secretary": {"pay": 1, "token": "a"}}})
    assert masked == {"row_changes": {"Secretary": {"pay": 1, "token": "***"}}}


@pytest.mark.parametrize(
    ("real", "shown", "later", "expected"),
    [
        ("u:abcde@h/vwxyz", "u:***@h/***", ["vwxyz abcde"], ["*** ***"]),
        (["x", "abcde"], ["***", "x"], ["abcde", "x"], ["***", "x"]),
        ("**abcde**", "*******", "see abcde", "see ***"),
        ("***bold***", "***bold***", "***bolder***", "***bolder***"),
        ("tuesday abcde", "monday ***", "tuesday abcde", "monday ***"),
    ],
)
def test_a_secret_is_recognized_from_its_mask(real, shown, later, expected):
    """It may have moved, and asterisks may be ordinary text."""
    assert ShownMasks(real, shown).mask_value(later) == expected


@pytest.mark.parametrize("is_table", [False, True])
def test_a_calculated_value_keeps_its_mask_through_corrections(driver, is_table):
    """Each vote is counted by a process that has not read the secret."""

    def propose():
        mask_secret(SECRET)
        return {"jobs": [Job()]} if is_table else Job()

    arguments = {"row_key": "jobs.name", "edit": ["jobs.size"]} if is_table else {"edit": ["size"]}
    returns = dict[str, list[Job]] if is_table else Job
    worker = create_process_state()
    with switch_process(worker):
        approval = Approval(driver, propose, returns, required_approvals=2, **arguments)
    classes = {key: value for key, value in worker.items() if "_extra_allowed" in key}
    for size, user in enumerate(("ada", "bob", "cleo"), 2):
        values = {"row_changes": {"load": {"size": size}}} if is_table else {"size": size}
        with switch_process(create_process_state() | classes):
            shown = approval.approve(user, **values).shown
        assert (shown[0] if is_table else shown)["command"] == f"load -n {size} -p ***"


def test_a_correctable_field_with_the_password_format_is_masked_in_the_result(driver):
    """Its input and the released result are real."""
    approval = Approval(driver, Card(pin="1234"), Card, edit=["pin"])
    assert (approval.shown, approval.state.question.form["pin"].value) == ({"pin": "***"}, "1234")
    assert (approval.approve(pin="5678").recorded, approval.released.pin) == ({"pin": "***"}, "5678")


@pytest.mark.parametrize("is_text", [False, True])
@pytest.mark.parametrize("edits", [["****-2222"], ["3333-2222", "***", "**** ****"]])
def test_typed_asterisks_are_text(driver, is_text, edits):
    """They do not turn the value that they replace into a secret."""
    name = "value" if is_text else "card"
    result = "1111-2222" if is_text else {"card": "1111-2222"}
    approval = Approval(driver, result, edit=True, required_approvals=2)
    for number, text in enumerate([*edits, "1111-2222"]):
        state = approval.approve(f"user{number}", **{name: text}).state
        mask_values = build_form_masker(redact_on_server, state.question.form, state)
        assert (approval.shown, mask_values({name: "1111-2222"})) == ({name: text}, {name: "1111-2222"})
    assert (approval.approve("last").recorded, approval.released) == ({name: "1111-2222"}, result)


def test_a_changed_cell_cannot_keep_its_mask(driver):
    """Asterisks are text in the cells that hide nothing."""
    url = f"sftp://pay:{SECRET}@old-host"

    def propose():
        mask_secret(SECRET)
        return [{"id": "A", "url": url, "card": "****-1"}, {"id": "B", "url": "none", "card": ""}]

    with switch_process(create_process_state()):
        approval = Approval(driver, propose, row_key="id", edit=True)
    assert "hides a secret" in approval.approve(row_changes={"A": {"url": "sftp://pay:***@new-host"}}).refusal
    approval.approve(
        row_changes={"A": {"url": "sftp://pay:***@old-host", "card": "****-2"}, "B": {"url": "***"}}
    )
    assert [(row["url"], row["card"]) for row in approval.released] == [(url, "****-2"), ("***", "")]


def test_asterisks_of_a_draft_are_text_although_another_row_has_a_secret(driver):
    """A model writes them for emphasis in Markdown."""

    def propose():
        mask_secret(SECRET)
        return [{"id": 1, "reply": f"***Your*** code: {SECRET}"}, {"id": 2, "reply": "***Sorry!*** 20 EUR"}]

    with switch_process(create_process_state()):
        approval = Approval(driver, propose, row_key="id", edit=True, required_approvals=2)
    assert "hides a secret" in approval.approve("ada", row_changes={"1": {"reply": "Code: ***"}}).refusal
    approval.approve("ada", row_changes={"2": {"reply": "***Sorry!*** 30 EUR"}})
    approval.approve("bob", row_changes={"2": {"reply": "***Sorry!*** 40 EUR"}})
    approval.approve("ada")
    assert [row["reply"] for row in approval.released] == [
        f"***Your*** code: {SECRET}",
        "***Sorry!*** 40 EUR",
    ]


def test_known_secret_in_an_attached_string_is_masked(driver):
    """A name masks nothing, bytes stay as they are, and the digest does not depend on the masks."""
    text = f"Connect with {SECRET}"
    attachments = {"plan.txt": text, "password.txt": "none", "plan.bin": text.encode()}
    with DAG("d"):
        request = ApprovalOperator(task_id="ask", subject="Go?", attachments=attachments)
    with switch_process(create_process_state()):
        unmasked = driver.start(request).handoff
        mask_secret(SECRET)
        masked = driver.start(request).handoff
    hashes = [hashlib.sha256(content.encode()).hexdigest() for content in ("Connect with ***", "none", text)]
    assert [file["sha256"] for file in masked["attachments"]] == hashes
    assert (masked["digest"], list(masked["masked_files"])) == (unmasked["digest"], hashes[:1])
