"""Prose takes line breaks, and reads as it was written."""

from __future__ import annotations

import pytest

from airflow_handoff.hitl.presentation.prose import Prose
from airflow_handoff.hitl.presentation.result import ENGLISH
from airflow_handoff.hitl.question import FormField
from airflow_handoff.server.pages.request.controls import Form


def build_control(text, **schema):
    """Return the control of a string."""
    field = FormField("text", {"type": "string", **schema}, has_default=True, value=text)
    return Form({"text": field}, ENGLISH).controls["text"]


@pytest.mark.parametrize(
    "text",
    [
        "We are sorry about your parcel. Expect a refund in 3 days.",
        "Hi Kim. Sorry!",
        "Hi Kim. We are on it.",
        "We will refund 20 EUR. Kind regards, Ada",
        "Sorry! Your refund is on its way",
        "sorry about that. we will refund it today.",
        "Lo sentimos. ¿Podemos ayudar?",
        "Извините. Мы вернём деньги.",
        "很抱歉。我们会退款。",
        "죄송합니다. 환불해 드리겠습니다.",
        "हमें खेद है। हम पैसे लौटा देंगे।",
        "نحن آسفون. سنعيد المبلغ.",
        "ขออภัยในความไม่สะดวก เราจะคืนเงินให้ภายในสามวัน",
    ],
)
def test_two_sentences_take_line_breaks(text):
    """A format or a pattern keeps a field on one line."""
    assert build_control(text).widget == "long"
    assert build_control(text, format="email").widget == "text"
    assert build_control(text, pattern="^.*$").widget == "text"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "Your refund for order 4711 is on its way",
        "Your refund of 20.50 EUR is on its way.",
        "Prof. Dr. J. R. Holm",
        "Acme Co. Ltd.",
        "Order no. A-7 of 4. Januar",
        "Hauptstr. 5",
        "test.shop.not_null_orders_id.5fb22c2710",
        "https://a.example/b?C=1",
        "我们会退款。",
    ],
)
def test_names_and_subjects_stay_on_one_line(text):
    """An abbreviation ends no sentence."""
    assert build_control(text).widget == "text"


@pytest.mark.parametrize(
    ("text", "is_plain"),
    [
        ("\u3000\u3000很抱歉。", True),
        ("王先生\n\u3000\u300020元已退款。", True),
        ("\u3000山田", False),
        ("db:\n\u3000port: 1", False),
    ],
)
def test_only_a_paragraph_is_indented_with_ideographic_spaces(text, is_plain):
    """Before a name or in code, they are still spelled out."""
    assert (Prose(text).reveal_hidden() == text) == is_plain
    assert (build_control(text).concealed == "") == is_plain
