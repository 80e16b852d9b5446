"""``markdown=True`` hides no word of a result, and loads nothing."""

from __future__ import annotations

import json
import re

import pytest

from airflow_handoff.hitl.fields.rendering import Layout
from airflow_handoff.hitl.presentation import result
from airflow_handoff.hitl.presentation.markdown import render_html, render_text
from airflow_handoff.hitl.question import Question
from airflow_handoff.hitl.state import RequestState, ShownResult


def build_state(text, body=None):
    """Return a request for a text in Markdown."""
    shown = ShownResult(value=json.dumps(text), markdown=True, is_private=body is not None)
    question = Question(subject="Send?", options=("Approve", "Reject"), body=body or text)
    return RequestState(approval_key="a", kind="approval", question=question, result=shown)


@pytest.mark.parametrize(
    "text",
    [
        "Dear <customer n4711>, sorry",
        "<think>\nRefuse 4711.\n</think>\n\nSorry.",
        "Sorry <!-- 4711 -->",
        "| SQL |\n|---|\n| `a || 4711` |",
        "> | a |\n> |---|\n> | 4 | 4711 |",
        "Sorry.\n\n[Order]: 4711",
        "[a]\n\n[a]: https://a.example\n[a]: 4711",
        "Sorry.\n\n[^1]: See order 4711 too.",
        '[Terms](https://a.example "4711")',
        "The [order](4711)",
        "[](https://a.example/4711)",
        "~~~text 4711\nSorry\n~~~",
        "~~~mermaid\n%% 4711\n~~~",
        "~~~Refund_4711\n~~~",
        "![4711](/static/a.png)",
        "Refund 2*15*4711 EUR",
        "See __init__.py for 4711",
        r"See C:\temp\_4711",
        "&#8238;4711",
        "10~20 or 30~4711",
        "3~5 days,\n**price** 10~4711 EUR",
        "About ~5 days and 10~4711 EUR",
        "SELECT count(*), sum(*) FROM t4711",
        "3. Mai\n4711. Mai",
        f"{'>' * 25} 4711",
        "![4711](https://elsewhere.example/a.png)",
        "![4711](//elsewhere.example/a.png)",
        "[![4711][logo]](/home)\n\n[logo]: https://elsewhere.example/a.png",
    ],
)
def test_every_word_can_be_read_in_every_channel(text):
    """Airflow's tab gets a code block, also after the last correction."""
    state = build_state(text)
    assert result.render_full_body(state) == f"```\n{text}\n```"
    assert result.render_corrected_body("", state.result) == f"```\n{text}\n```"
    page = render_html(result.render_result(state.result, result.ENGLISH, layout=Layout.PAGE), on_page=True)
    assert "4711" in re.sub("<[^>]*>", "", page)
    assert "<img" not in page
    assert "4711" in render_text(result.render_message_body(state))


@pytest.mark.parametrize("text", ["Your appointment:\n\n17. Mai", "1) Open it.\n\nThen\n\n2) Close it."])
def test_a_list_keeps_its_first_number(text):
    """Airflow's tab would start it at 1, whereas the page can format it."""
    state = build_state(text)
    assert result.render_full_body(state) == f"```\n{text}\n```"
    assert "<ol start=" in render_html(result.render_result(state.result, result.ENGLISH), on_page=True)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "# Sales\n\n**Up** by 3 < 5 &amp; $20 or $30\n\n- [x] done\n\n1. a\n1. b\n\nThen\n\n1. c\n2. d",
        "Use `<b>` or\n\n```html\n<b>![a](https://a.example)</b>\n```",
        "<https://a.example> <kim@a.example> [Terms](https://a.example/t)",
        r"我们**很**抱歉 (*really*), __Note__: user\_id, **API**s, 2 * 3, `2*15*3`",
        "See [terms].\n\n[Terms]: https://a.example",
        "- | a | b |\n  |---|---|\n  | x \\|\\| y |\n  | 1 | 2 | |",
    ],
)
def test_ordinary_markdown_stays_formatted(text):
    """Code and autolinks have angle brackets too."""
    assert result.render_full_body(build_state(text)) == text


@pytest.mark.parametrize(
    "body",
    [
        "Check it.",
        "### Result\n\nA\n\n### Result\n\nB",
        "<b>A</b>\n\n### Description\n\n![a](https://a.example)",
    ],
)
@pytest.mark.parametrize(
    "text", ["Fine", "### Result\n\nA\n\n### Description\n\nB", "<a>\n\n### Result\n\nA"]
)
def test_the_authors_body_is_stored_unchanged_and_found_again(body, text):
    """Both parts can have the headings that separate them."""
    row_body = result.render_full_body(build_state(text, body))
    assert (
        result.extract_description(row_body, build_state("Corrected", body).result, {"value": text}) == body
    )
