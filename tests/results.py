"""Generated results, and an independent check of what a reader sees of them."""

from __future__ import annotations

import re
from datetime import UTC, date, datetime
from decimal import Decimal
from html.parser import HTMLParser

from hypothesis import strategies as st
from pydantic import BaseModel, computed_field

#: Pieces that a channel could interpret, drop or confuse with its own markers.
PIECES = [
    *"*_`~|\\[]<>&#+-!$:\"' \t\r\n",
    *("&amp;", "&#42;", "<b>", "<!--", "```", "](x)", "1. ", "---", "http://a.example/a_b*", "www.a.example"),
    *("\u202e", "\u200b", "\xa0", "\x1b[31m", "\x7f", "\u2028", "\ufe0f", "\u3164", "[U+200B]", "\u2423"),
    *(
        "\u21b5",
        "\u201c",
        "\u201d",
        "\u2022",
        "\u203a",
        "\u2013",
        "Yes",
        "(empty)",
        "1,250",
        "a",
        "b",
        "Söhne",
    ),
]
texts = st.lists(st.sampled_from(PIECES), max_size=5).map("".join)
decimals = st.decimals(-(10**18), 10**18, places=2) | st.decimals(-1, 1, places=5)
dates = st.dates(date(1990, 1, 1), date(2090, 1, 1))
instants = st.datetimes(datetime(1990, 1, 1), datetime(2090, 1, 1), timezones=st.just(UTC))


class Line(BaseModel):
    """A line item."""

    item: str
    quantity: int
    price: Decimal

    @computed_field
    @property
    def amount(self) -> Decimal:
        """The price of all units."""
        return self.quantity * self.price


class Invoice(BaseModel):
    """A nested model with computed fields."""

    payee: str
    due: date
    lines: list[Line]

    @computed_field
    @property
    def total(self) -> Decimal:
        """The sum of the lines."""
        return sum((line.amount for line in self.lines), Decimal("0.00"))


lines = st.builds(Line, item=texts, quantity=st.integers(1, 99), price=decimals)
invoices = st.builds(Invoice, payee=texts, due=dates, lines=st.lists(lines, max_size=3))
scalars = st.one_of(
    texts, decimals, dates, instants, st.integers(-(10**12), 10**12), st.none(), st.booleans()
)
values = st.recursive(
    scalars,
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(texts, inner, max_size=3)
        | st.lists(st.fixed_dictionaries({"a": inner, "b": inner}), max_size=2)
    ),
    max_leaves=6,
)


class _Text(HTMLParser):
    """Collapses white space as a browser does, and separates blocks with line breaks."""

    def __init__(self, html):
        super().__init__()
        self.text, self._open = "", set()
        self.feed(html)

    def handle_starttag(self, tag, attrs):
        self._open.add(tag)
        if tag == "input" and dict(attrs).get("type") != "hidden":
            self.text += f"\n{dict(attrs).get('value') or ''}\n"

    def handle_endtag(self, tag):
        self._open.discard(tag)
        self.text += "\t" if tag in ("td", "th") else "\n" if tag in ("tr", "p", "pre", "table") else ""

    def handle_data(self, data):
        if not self._open & {"style", "head"}:
            self.text += data if self._open & {"pre", "textarea"} else re.sub(r"[ \t\r\n]+", " ", data)


def text_of(html):
    """Return the text that a browser shows."""
    return _Text(html).text


def _read(seen):
    """Undo the documented markers."""
    seen = seen.translate({0x2423: " ", 0x21E5: "\t", 0x21B5: "\n"})
    return re.sub(r"\[U\+([0-9A-F]{4,5})]", lambda found: chr(int(found[1], 16)), seen)


def missing(value, seen):
    """Yield each part of a result that is not in the English text *seen*."""
    if isinstance(value, BaseModel):
        value = list(value.model_dump().values())
    if isinstance(value, dict):
        value = [*(key for key in value if not key.isalpha()), *value.values()]
    if isinstance(value, list):
        yield from (part for item in value for part in missing(item, seen))
    elif isinstance(value, str):  # Text channels indent each line.
        yield from (line for line in value.split("\n") if line not in _read(seen))
    elif not any(spelling in seen for spelling in _spellings(value)):
        yield value


def _spellings(value):
    if isinstance(value, date):
        return f"{value:%b} {value.day}, {value.year}", f"{value:%Y-%m-%d}"
    if isinstance(value, Decimal):
        return f"{abs(value) if value == 0 else value:,f}", str(value)
    return ("",) if value is None or isinstance(value, bool) else (str(value),)
