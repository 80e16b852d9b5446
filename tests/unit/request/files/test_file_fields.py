"""The rules for file fields that need no database.

``tests/model/results/test_uploads.py`` has the journeys.
"""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest
from airflow.sdk import Param
from pydantic import BaseModel, create_model

from airflow_handoff._request.files import file_fields
from airflow_handoff._request.parsing.arguments import build_form_fields
from airflow_handoff._results import once
from airflow_handoff._results.forms.modelform import convert_form_to_params
from airflow_handoff._store import objects
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.files import FileUnreadable, UploadedFile
from airflow_handoff.hitl.delivery import slack
from airflow_handoff.hitl.fields import CANONICAL, rendering
from airflow_handoff.hitl.files import MB
from airflow_handoff.hitl.presentation.result import render_message_body, render_shared_body
from airflow_handoff.hitl.question import Question
from airflow_handoff.hitl.state import RequestState, ShownResult
from airflow_handoff.hitl.uploads import Upload, clean_name, parse_upload
from airflow_handoff.hitl.values import describe_input_errors
from airflow_handoff.server.slack import modal

TI = SimpleNamespace(dag_id="d", run_id="r/1")
VALUE = Upload.from_upload("d", "r/1", "photo.JPEG", b"photo").model_dump()


class Line(BaseModel):
    receipt: UploadedFile | None = None


class Tree(BaseModel):
    children: list[Tree] = []


@pytest.fixture(autouse=True)
def store(tmp_path, monkeypatch):
    monkeypatch.setenv("AIRFLOW__HANDOFF__FILES_PATH", f"file://{tmp_path}")
    monkeypatch.delenv(objects.TEST_STORE_VARIABLE, raising=False)


def build_state(form, **fields):
    question = Question(subject="s", options=("OK",), form=build_form_fields(convert_form_to_params(form)))
    return RequestState(approval_key="k", kind="entry", question=question, ti_id="id", **fields)


def build_param(*default, **keywords):
    return {"f": Param(*default, type="object", format="file", **keywords)}


@pytest.mark.parametrize(
    ("name", "cleaned"),
    [
        ("../../etc/passwd", "passwd"),
        ("C:\\Users\\ada\\März.pdf", "März.pdf"),
        ("invoice\u202efdp.exe", "invoicefdp.exe"),
        ("\x00. -.rf\r\n\udc80 ", "rf"),
        ("..", "file"),
        ("é" * 300 + ".pdf", "é" * 98 + ".pdf"),
        ("x" * 300, "x" * 200),
    ],
)
def test_a_name_is_only_a_label(name, cleaned):
    assert (clean_name(name), clean_name(cleaned)) == (cleaned, cleaned)


@pytest.mark.parametrize("change", [{"size": "5"}, {"size": True}, {"sha256": "../x"}, {"extra": 1}])
def test_a_similar_value_is_no_file(change):
    assert parse_upload(VALUE | change) is None


@pytest.mark.parametrize(
    ("annotation", "problem"),
    [
        (list[UploadedFile], "inside a list"),
        (list[Line], "inside a list"),
        (dict[str, UploadedFile], "inside a list"),
        (UploadedFile | str, "inside a list"),
        (bytes, "has the type bytes"),
        (list[bytes] | None, "has the type bytes"),
    ],
)
def test_a_field_that_no_page_could_fill_fails(annotation, problem):
    state = build_state(create_model("Form", f=(annotation, ...)))
    with pytest.raises(InvalidQuestion, match=problem):
        file_fields.check_request(TI, state, earlier=None)
    file_fields.check_request(TI, state, earlier=state)  # An earlier release has opened it.


def test_a_nested_file_and_an_unrelated_list_are_allowed():
    state = build_state(create_model("Form", line=(Line, ...), tree=(Tree, ...)))
    assert file_fields.check_request(TI, state, earlier=None) is None


@pytest.mark.parametrize(
    "keywords", [{"extensions": ".pdf"}, {"extensions": ["pdf"]}, {"maxBytes": 26 * MB}, {"maxBytes": "1"}]
)
def test_invalid_keywords_fail(keywords):
    with pytest.raises(InvalidQuestion, match=next(iter(keywords))):
        file_fields.check_request(TI, build_state(build_param(**keywords)), earlier=None)


def test_the_files_of_a_request_have_the_limits_of_attachments():
    form = {f"f{number}": VALUE | {"name": str(number), "size": 20 * MB} for number in range(3)}
    with pytest.raises(InvalidQuestion, match="50 MB in all"):
        file_fields.check_request(TI, build_state(form), earlier=None)


def test_the_task_refuses_the_file_of_another_run():
    assert file_fields.find_answer_errors(TI, {"f": VALUE}) == []
    assert file_fields.find_answer_errors(TI, {"f": VALUE | {"uploaded_to": "payroll/r/1"}})


@pytest.mark.parametrize(
    ("keywords", "is_valid"),
    [
        ({"extensions": [".jpg"], "maxBytes": 5}, True),
        ({"extensions": [".pdf"]}, False),
        ({"maxBytes": 4}, False),
    ],
)
def test_a_file_that_was_uploaded_for_another_field_must_fit(keywords, is_valid):
    (field,) = build_state(build_param(**keywords)).question.form.values()
    assert (list(describe_input_errors(field, VALUE)) == []) is is_valid


def test_an_outage_does_not_name_the_store(monkeypatch):
    monkeypatch.setenv("AIRFLOW__HANDOFF__FILES_PATH", "secret-bucket")
    with pytest.raises(
        FileUnreadable, match=r"^'photo.JPEG' cannot be read, because its storage is unavailable.$"
    ):
        UploadedFile(**VALUE).read_bytes()


@pytest.mark.parametrize("value", [VALUE, [VALUE, VALUE], {"a": {"b": VALUE}}, [{"id": 1, "file": VALUE}]])
def test_a_file_is_rendered_as_its_label(value):
    text = rendering.render_value(value, CANONICAL).replace("\\", "")
    assert f"photo.JPEG (5 bytes, SHA-256 {VALUE['sha256'][:8]})" in text
    assert "ploaded" not in text


@pytest.mark.parametrize("render", [render_message_body, render_shared_body])
def test_a_message_names_a_file_without_its_hash(render):
    state = build_state({}, result=ShownResult(value=json.dumps({"receipt": VALUE})))
    assert "photo.JPEG (5 bytes)" in render(state).replace("\\", "")


def test_slack_keeps_a_file_and_refers_to_the_page_for_a_new_one():
    state = build_state(build_param(VALUE))
    assert slack.can_answer(state)
    assert "photo.JPEG" in modal.build_question_modal(state.question, 0, "")["blocks"][1]["text"]["text"]
    assert modal.parse_inputs(state.question, {"option": "0"}) == ({"f": VALUE}, {})
    _, errors = modal.parse_inputs(build_state(build_param()).question, {"option": "0"})
    assert "Review request" in errors[modal.OPTION_BLOCK_ID]


def test_slack_does_not_approve_a_result_whose_file_it_cannot_show():
    assert not slack.can_answer(
        build_state(None, result=ShownResult(value=Upload(**VALUE).model_dump_json()))
    )


@pytest.mark.compat
def test_once_returns_a_file_from_a_form_as_json():
    class Fresh(UploadedFile):
        """Like the real class in a task, it has only been validated as part of a form."""

    form = create_model("Form", file=(Fresh, ...))(file=VALUE)
    assert once.compute_result("keep", lambda: form.file).value == VALUE
