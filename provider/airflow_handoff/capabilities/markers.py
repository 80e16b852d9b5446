"""Find the markers of a target file, and tell them from examples in code blocks."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from airflow_handoff.capabilities.config import MatrixTarget
from airflow_handoff.exceptions import CapabilitiesError

COMMENT_TEMPLATES = {"md": "<!-- {} -->", "html": "<!-- {} -->", "rst": ".. {}"}
#: Markdown text that is indented by this many columns within its container is a code block.
CODE_INDENT = 4

_KEYWORD = r"handoff:\s*(?P<kind>begin|end)\b(?!-\w)"
_HTML_MARKER = re.compile(rf"<!--+\s*{_KEYWORD}(?P<name>(?:(?!-->).)*)-->", re.IGNORECASE)
_RST_MARKER = re.compile(rf"\.\.\s+{_KEYWORD}(?P<name>.*)", re.IGNORECASE)
#: A marker that shares its line with other text, spans several lines, or uses another comment syntax.
_MISPLACED_MARKER = re.compile(rf"(?:^(?:[^\w\\]|\d)*|(?<!\\)<!--+\s*){_KEYWORD}", re.IGNORECASE)
_CODE_SPAN = re.compile(r"(?<!`)(`+)(?!`).*?(?<!`)\1(?!`)|<code>.*?</code>")

_LIST_BULLETS = re.compile(r"(?:(?:[-+*:]|\d{1,9}[.)])[ \t]{1,4})+")
#: Tabs and admonitions of MkDocs, and footnotes. Their content is indented by four columns.
_INDENTING_BLOCK = re.compile(r"(?:===[!+]*|!!!|\?\?\?\+?)\s+\S|\[\^[^\]]+\]:")
_OPENING_TAG = re.compile(r"<[A-Za-z][^<]*$")
_FENCE = re.compile(r"(?P<fence>`{3,}(?!.*`)|~{3,})\s*(?P<info>.*)")
#: The fenced directives of MyST that contain Markdown rather than code.
_MYST_CONTAINER = re.compile(
    r"\{(?:(?:group-)?tabs?|tab-(?:set|item)|dropdown|toggle|card|grid(?:-item(?:-card)?)?|div|container|only"
    r"|admonition|attention|caution|danger|error|hint|important|note|seealso|tip|warning)\}"
)
#: A code directive, or a paragraph that ends with two colons.
_RST_LITERAL_START = re.compile(
    r"\.\.\s+(?:code|code-block|sourcecode|parsed-literal|raw)::|(?!\.\.\s).*::$", re.IGNORECASE
)


@dataclass(frozen=True)
class Line:
    """
    A line of a target file.

    :param index: Its position, starting at 0.
    :param prefix: Its indentation, including the ``>`` of Markdown's block quotes.
    :param body: The rest, without trailing whitespace.
    """

    index: int
    prefix: str
    body: str

    @property
    def indent(self) -> int:
        """The column at which the body starts."""
        return len(self.prefix.expandtabs(CODE_INDENT))

    @property
    def quote_depth(self) -> int:
        """The number of block quotes around the line."""
        return self.prefix.count(">")

    @property
    def quote_margin(self) -> int:
        """The column at which the content of the innermost block quote starts, or 0."""
        if not self.quote_depth:
            return 0
        return min(self.prefix.expandtabs(CODE_INDENT).rindex(">") + 2, self.indent)


@dataclass(frozen=True)
class Region:
    """
    The lines between two markers.

    :param name: The content to generate, such as ``matrix`` or ``sdk rust``.
    :param begin: The line of the opening marker.
    :param end: The line of the closing marker.
    :param margin: The column at which the content of the enclosing list item, tab or quote starts.
    """

    name: str
    begin: Line
    end: Line
    margin: int


@dataclass(frozen=True)
class _Marker:
    kind: str
    name: str
    line: Line
    margin: int


@dataclass(frozen=True)
class _Fence:
    """An open fenced block, with the margin of its container."""

    delimiter: str
    line: Line
    margin: int
    is_code: bool

    def contains_line(self, line: Line) -> bool:
        """Return whether the line is still in the container of the fence."""
        return line.indent >= self.margin and line.quote_depth >= self.line.quote_depth

    def is_closed_by(self, line: Line) -> bool:
        """Return whether the line is the closing fence."""
        return (
            line.body.startswith(self.delimiter)
            and not line.body.strip(self.delimiter[0])
            and line.quote_depth == self.line.quote_depth
            and line.indent < self.margin + CODE_INDENT
        )


def parse_lines(raw_lines: list[str], output_format: str) -> list[Line]:
    """Split each line into its prefix and its body."""
    prefix_characters = " \t\N{NO-BREAK SPACE}>" if output_format == "md" else " \t\N{NO-BREAK SPACE}"
    lines = []
    for index, raw_line in enumerate(raw_lines):
        text = raw_line.removeprefix("\N{BYTE ORDER MARK}")
        body = text.lstrip(prefix_characters)
        lines.append(Line(index, text[: len(text) - len(body)], body.rstrip()))
    return lines


def find_regions(lines: list[Line], target: MatrixTarget) -> list[Region]:
    """
    Return the regions of a file, ignoring markers in code.

    :raises CapabilitiesError: If a marker is unmatched or cannot be used, with the line number.
    """
    regions: list[Region] = []
    opening: _Marker | None = None
    for marker in _find_markers(lines, target):
        if marker.kind == "begin" and opening is None:
            opening = marker
        elif marker.kind == "end" and opening is not None:
            regions.append(Region(opening.name, opening.line, marker.line, opening.margin))
            opening = None
        else:
            raise _build_unmatched_error(target, marker)
    if opening is not None:
        raise _build_unmatched_error(target, opening)
    return regions


def _find_markers(lines: list[Line], target: MatrixTarget) -> Iterator[_Marker]:
    pattern = _RST_MARKER if target.format == "rst" else _HTML_MARKER
    for line, margin in _iter_text_lines([line for line in lines if line.body], target):
        if match := pattern.fullmatch(line.body):
            yield _Marker(match["kind"].lower(), " ".join(match["name"].split()), line, margin)
        elif kind := _find_marker_kind(line):
            comment = COMMENT_TEMPLATES[target.format].format(
                "handoff:begin NAME" if kind == "begin" else "handoff:end"
            )
            reason = (
                f"this marker cannot be used; write `{comment}` on a line of its own, "
                "or format it as code if it is an example"
            )
            raise CapabilitiesError(str(target.path), reason, line.index + 1)


def _find_marker_kind(line: Line) -> str | None:
    """Return ``begin`` or ``end`` if the line has anything like a marker outside its code spans."""
    if "handoff:" not in line.body.lower():
        return None
    match = _MISPLACED_MARKER.search(_CODE_SPAN.sub("code", line.body))
    return match["kind"].lower() if match else None


def _iter_text_lines(lines: list[Line], target: MatrixTarget) -> Iterator[tuple[Line, int]]:
    """Yield each line that is not in a code block, with the margin of its container."""
    if target.format == "md":
        return _MarkdownScanner(target).iter_text(lines)
    if target.format == "rst":
        return _iter_rst_text(lines)
    return ((line, 0) for line in lines)


def _iter_rst_text(lines: list[Line]) -> Iterator[tuple[Line, int]]:
    literal_indent: int | None = None
    for line in lines:
        if literal_indent is not None and line.indent > literal_indent:
            continue
        literal_indent = None
        bullets = _LIST_BULLETS.match(line.body)
        bullet_width = bullets.end() if bullets else 0
        if _RST_LITERAL_START.match(line.body, bullet_width):
            literal_indent = line.indent + bullet_width
        yield line, line.indent


class _MarkdownScanner:
    """Follows containers and fences by their indentation, because CommonMark parsers do not know tabs."""

    def __init__(self, target: MatrixTarget) -> None:
        self._path = str(target.path)
        self._margins = [0]
        self._fences: list[_Fence] = []
        #: The first marker in the current code block.
        self._fenced_marker: Line | None = None
        self._previous_text: Line | None = None
        #: The indentation of the last marker, if it opens a region.
        self._region_indent: int | None = None

    def iter_text(self, lines: list[Line]) -> Iterator[tuple[Line, int]]:
        """Yield each line that is not in a code block, with the margin of its container."""
        for line in lines:
            if self._skip_fenced_line(line):
                continue
            while line.indent < self._margins[-1]:
                self._margins.pop()
            margin = max(self._margins[-1], line.quote_margin)
            marker_kind = _find_marker_kind(line)
            # A region still ends if its table has lost the indentation of its container.
            closes_region = marker_kind == "end" and line.indent == self._region_indent
            if line.indent >= margin + CODE_INDENT and not closes_region:
                if marker_kind:
                    self._require_code_block(line)
            elif not self._open_blocks(line, margin):
                if marker_kind:
                    self._region_indent = line.indent if marker_kind == "begin" else None
                self._previous_text = line
                yield line, margin
        if self._fenced_marker:
            reason = f"this marker is in the code block of line {self._fences[-1].line.index + 1}; close that"
            raise CapabilitiesError(self._path, reason, self._fenced_marker.index + 1)

    def _skip_fenced_line(self, line: Line) -> bool:
        """Close the fences that end here, and return whether the line is code or a closing fence."""
        while self._fences and not self._fences[-1].contains_line(line):
            self._close_fence()
        if not self._fences:
            return False
        fence = self._fences[-1]
        if fence.is_closed_by(line):
            self._close_fence()
            return True
        if fence.is_code and self._fenced_marker is None and _HTML_MARKER.fullmatch(line.body):
            self._fenced_marker = line
        return fence.is_code

    def _close_fence(self) -> None:
        self._fences.pop()
        self._fenced_marker = None
        self._previous_text = None

    def _open_blocks(self, line: Line, margin: int) -> bool:
        """Record the containers that start at a line, and return whether it is an opening fence."""
        content = line.body
        if bullets := _LIST_BULLETS.match(content):
            margin = len((line.prefix + bullets[0]).expandtabs(CODE_INDENT))
            self._margins.append(margin)
            content = content[bullets.end() :]
        if _INDENTING_BLOCK.match(content):
            self._margins.append(max(margin, line.indent) + CODE_INDENT)
        fence = _FENCE.match(content)
        if fence:
            is_code = not _MYST_CONTAINER.match(fence["info"])
            self._fences.append(_Fence(fence["fence"], line, margin, is_code))
        return fence is not None

    def _require_code_block(self, marker: Line) -> None:
        """Report an indented marker that continues a paragraph or an HTML element, and so is no example."""
        previous = self._previous_text
        if previous is None or previous.body.startswith("#"):
            return
        if marker.index == previous.index + 1 or _OPENING_TAG.match(previous.body):
            reason = (
                "this marker is indented so far that its table would be shown as code; "
                "remove the indentation, or use a fenced code block if it is an example"
            )
            raise CapabilitiesError(self._path, reason, marker.index + 1)


def _build_unmatched_error(target: MatrixTarget, marker: _Marker) -> CapabilitiesError:
    partner = "end" if marker.kind == "begin" else "begin"
    return CapabilitiesError(
        str(target.path),
        f"this `handoff:{marker.kind}` marker has no `handoff:{partner}`; add or remove one",
        marker.line.index + 1,
    )
