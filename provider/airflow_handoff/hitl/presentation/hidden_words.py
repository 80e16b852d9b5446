"""Find Markdown whose rendering would hide words or load something. Such a result is shown verbatim."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from airflow_handoff.hitl.presentation.markdown import MAX_NESTING, OWN_HOST

if TYPE_CHECKING:
    from markdown_it import MarkdownIt
    from markdown_it.token import Token

#: Any other target of a link may be words in parentheses, as in ``[amount](negotiable)``.
_LINK_TARGET = re.compile(r"(?:https?://|mailto:|tel:|www\.|[/#])\S*", re.IGNORECASE)
_LANGUAGE_NAME = re.compile(r"[A-Za-z0-9_+#.-]{0,20}")
#: Scripts without spaces are left out, because all their emphasis is within a word.
_OPERAND = re.compile(r"[\dA-Za-z)%$€£]")
_PATH_START = re.compile(r".*\\|\W?[A-Za-z]:\Z")
_DIRECTION_OVERRIDE = re.compile("[\u202d\u202e]")
_TABLE_SYNTAX = re.compile(r"[\s|\\>]")
#: The Airflow UI draws these code blocks. They can have comments, and a diagram can have images.
_DRAWN_LANGUAGES = ("math", "mermaid")
#: A footnote, a formula, or ranges that read as a strikethrough, which only the Airflow UI knows.
_AIRFLOW_SYNTAX = re.compile(r"\[\^[^\[\]]+\]:|\$\$|~\w[^~]*\w~\w")
#: A text without any of these needs no parsing.
_SIGN_OF_AIRFLOW_MARKUP = re.compile(rf"[<\[$~]|\d[.)](?!\S)|{'|'.join(_DRAWN_LANGUAGES)}")
#: A list renders each of its results several times.
_CACHED_TEXTS = 128


@functools.cache
def _get_parser(*, html: bool) -> MarkdownIt:
    from markdown_it import MarkdownIt

    parser = MarkdownIt("commonmark", {"html": html, "maxNesting": MAX_NESTING, "store_labels": True})
    # The Airflow UI takes any target for a link or an image.
    parser.validateLink = lambda url: True  # type: ignore[method-assign]
    parser.normalizeLink = lambda url: url  # type: ignore[method-assign]
    return parser.enable(["table", "strikethrough"]).disable("text_join")  # It would merge the escapes.


@functools.lru_cache(_CACHED_TEXTS)
def hides_words(text: str) -> bool:
    """Return whether formatting drops words of a text, even if its HTML is shown as text."""
    definitions: dict[str, Any] = {}
    tokens = list(_walk_tokens(_get_parser(html=False).parse(text, definitions)))
    return (
        any(map(_has_hidden_part, tokens))
        or _has_unused_definition(tokens, definitions)
        or _has_empty_link(tokens)
        or _has_surplus_cells(tokens, text)
        or _has_renumbered_item(tokens)
    )


@functools.lru_cache(_CACHED_TEXTS)
def is_unsafe_in_airflow(text: str) -> bool:
    """Return whether a text has markup that only the Airflow UI would drop or load."""
    if not _SIGN_OF_AIRFLOW_MARKUP.search(text):
        return False
    return any(map(_is_dropped_or_loaded, _walk_tokens(_get_parser(html=True).parse(text))))


def _walk_tokens(tokens: Sequence[Token]) -> Iterator[Token]:
    for token in tokens:
        yield token
        yield from _walk_tokens(token.children or ())


def _is_dropped_or_loaded(token: Token) -> bool:
    match token.type:
        case "html_block" | "html_inline" | "image":
            return True
        case "fence":
            return token.info.strip().startswith(_DRAWN_LANGUAGES)
        case "ordered_list_open":  # The Airflow UI starts every list at 1.
            return "start" in token.attrs
        case "inline":  # A strikethrough can span line breaks and emphasis.
            text = "".join(part.content for part in token.children or () if part.type == "text")
            return bool(_AIRFLOW_SYNTAX.search(text))
    return False


def _has_hidden_part(token: Token) -> bool:
    if token.level >= MAX_NESTING - 1 or token.attrs.get("title"):
        return True
    match token.type:
        case "fence" if not token.content.strip():
            return bool(token.info.strip())
        case "fence":
            return not _LANGUAGE_NAME.fullmatch(token.info.strip())
        case "link_open" if token.markup != "autolink":
            return not _LINK_TARGET.fullmatch(str(token.attrs["href"]))
        case "image":  # Handoff's pages load an image from their own host, and link to any other.
            source = str(token.attrs["src"])
            return bool(OWN_HOST.match(source)) or not _LINK_TARGET.fullmatch(source)
        case "text" | "text_special":
            return bool(_DIRECTION_OVERRIDE.search(token.content))
        case "inline":
            return _has_accidental_markup(token.children or ())
    return False


def _has_accidental_markup(parts: Sequence[Token]) -> bool:
    """Return whether a part of a word was read as markup, as in ``2*15*3``, ``__init__`` or a path."""
    texts = ["", *(part.content if part.type == "text" else "" for part in parts), ""]
    for part, before, after in zip(parts, texts, texts[2:], strict=False):
        if part.type in ("em_open", "strong_open") and _OPERAND.match(before[-1:]):
            return True
        if part.type == "em_open" and before.endswith("(") and after.startswith(")"):  # SQL's count(*)
            return True
        if part.type in ("em_close", "strong_close") and before[-1:].isdigit() and after[:1].isdigit():
            return True
        if part.type == "strong_open" and part.markup == "__" and after.isidentifier() and after.islower():
            return True
        if part.info == "escape" and (part.content == "\\" or _PATH_START.match(before.rpartition(" ")[2])):
            return True
    return False


def _has_unused_definition(tokens: Sequence[Token], definitions: dict[str, Any]) -> bool:
    """Return whether a line such as ``[Note]: urgent`` was read as a link target that no link uses."""
    used_labels = {token.meta.get("label") for token in tokens}
    return "duplicate_refs" in definitions or not used_labels.issuperset(definitions.get("references", ()))


def _has_empty_link(tokens: Sequence[Token]) -> bool:
    has_text = False
    for token in tokens:
        if token.type == "link_open":
            has_text = False
        elif token.type == "image" or token.content.strip():
            has_text = True
        elif token.type == "link_close" and not has_text:
            return True
    return False


def _has_surplus_cells(tokens: Sequence[Token], text: str) -> bool:
    """Return whether a row has more cells than its header, for example because of SQL's ``||``."""
    lines = re.split(r"\r\n?|\n", text)
    source = ""
    cells = ""
    for token in tokens:
        if token.type == "tr_open" and token.map:
            source = lines[token.map[0]]
            cells = ""
        elif token.type == "th_open":  # A header is complete, and its line can start a list item.
            source = ""
        elif token.type == "inline":
            cells += token.content
        elif token.type == "tr_close" and _count_cell_chars(source) > _count_cell_chars(cells):
            return True
    return False


def _count_cell_chars(text: str) -> int:
    return len(_TABLE_SYNTAX.sub("", text))


def _has_renumbered_item(tokens: Sequence[Token]) -> bool:
    """Return whether a list replaces a number, as in lines that start with ``3. Mai`` and ``17. Mai``."""
    open_lists: list[list[int]] = []
    for token in tokens:
        if token.type == "ordered_list_open":
            open_lists.append([])
        elif token.type == "list_item_open" and token.info:
            open_lists[-1].append(int(token.info))
        elif token.type == "ordered_list_close":
            numbers = open_lists.pop()
            shown_numbers = list(range(numbers[0], numbers[0] + len(numbers)))
            if numbers != shown_numbers and set(numbers) != {1}:
                return True
    return False
