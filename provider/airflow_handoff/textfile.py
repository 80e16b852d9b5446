"""Read user-edited text files in any usual encoding, and parse JSON and YAML within limits."""

from __future__ import annotations

import codecs
import errno
import io
import json
import re
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import yaml

_UTF16_BOMS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
#: The limits of a document: its characters, its nesting, and the characters that YAML aliases add to it.
MAX_DOCUMENT_CHARS = 16 * 1024 * 1024
MAX_DEPTH = 100
MAX_ALIAS_CHARS = 1024 * 1024
#: The limit of keys and values in a YAML document, because PyYAML builds only about 100,000 per second.
MAX_YAML_NODES = 250_000
_JSON_TOKEN = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"?|[][{}]', re.DOTALL)


class LimitExceeded(ValueError):
    """Raised when a document is too large, too deeply nested, or expands too far."""


def read_user_text(path: Path) -> str:
    """Read a UTF-8 or UTF-16 file, removing the byte order mark and normalizing line endings.

    PowerShell's ``>`` writes UTF-16. No-break spaces are replaced because YAML does not treat them as spaces.

    :raises OSError: If the file cannot be read or has another encoding.
    """
    with path.open("rb") as file:
        data = file.read(MAX_DOCUMENT_CHARS + 1)
    if len(data) > MAX_DOCUMENT_CHARS:
        raise OSError(errno.EFBIG, f"it has more than {MAX_DOCUMENT_CHARS:,} bytes", str(path))
    encoding = "utf-16" if data.startswith(_UTF16_BOMS) else "utf-8-sig"
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        reason = f"byte {error.start} is not valid UTF-8; save it as UTF-8"
        raise OSError(errno.EILSEQ, reason, str(path)) from None
    return io.StringIO(text.replace("\N{NO-BREAK SPACE}", " "), newline=None).read()


def read_yaml(path: Path) -> Any:
    """Parse a YAML or JSON file.

    :raises OSError: If the file cannot be read or parsed.
    """
    import yaml

    text = read_user_text(path)
    try:
        return load_yaml(text)
    except yaml.YAMLError as error:
        line, problem = describe_yaml_error(text, error)
        raise OSError(errno.EINVAL, f"invalid YAML on line {line}: {problem}", str(path)) from None
    except ValueError as error:
        raise OSError(errno.EINVAL, f"invalid YAML: {error}", str(path)) from None


def load_json(text: str | bytes) -> Any:
    """Parse JSON.

    :raises ValueError: If it is invalid or exceeds a limit.
    """
    _check_size(text)
    if not isinstance(text, str):
        text = text.decode(json.detect_encoding(text), "surrogatepass")
    depth = 0
    for token in _JSON_TOKEN.finditer(text):
        first_character = text[token.start()]
        if first_character in "[{":
            depth += 1
            _check_depth(depth)
        elif first_character in "]}":
            depth -= 1
    return json.loads(text)


def load_yaml(text: str) -> Any:
    """Parse YAML without constructing custom objects.

    :raises yaml.YAMLError: If it is invalid.
    :raises ValueError: If it exceeds a limit or a value cannot be read.
    """
    import yaml

    _check_yaml_limits(text)
    try:
        return yaml.load(text, Loader=get_safe_loader())  # noqa: S506
    except (AttributeError, LookupError, TypeError, OverflowError):  # For example, from "!!bool x".
        raise ValueError("a value does not match its tag") from None


def get_safe_loader() -> Any:
    """Return PyYAML's safe loader, in C if that is available."""
    import yaml

    return getattr(yaml, "CSafeLoader", yaml.SafeLoader)


def _check_yaml_limits(text: str) -> None:
    """Check the limits on the parser's events, before anything is built.

    :raises LimitExceeded: If one is exceeded.
    """
    import yaml

    _check_size(text)
    # By anchor: the size of the node in characters, and its levels of nesting (its height).
    anchors: dict[str | None, tuple[int, int]] = {}
    # The anchor, size and height of each collection that is still open.
    parents: list[tuple[str | None, int, int]] = [(None, 0, 0)]
    alias_chars = 0
    node_count = 0
    for event in yaml.parse(text, Loader=get_safe_loader()):
        if isinstance(event, yaml.NodeEvent):
            node_count += 1
        if node_count > MAX_YAML_NODES:
            raise LimitExceeded(f"it has more than {MAX_YAML_NODES:,} keys and values")
        if isinstance(event, yaml.CollectionStartEvent):
            parents.append((event.anchor, 1, 1))
            anchors[event.anchor] = (MAX_ALIAS_CHARS + 1, 1)  # An alias to an open collection never ends.
            _check_depth(len(parents) - 1)
            continue
        if isinstance(event, yaml.CollectionEndEvent):
            anchor, size, height = parents.pop()
            anchors[anchor] = size, height
        elif isinstance(event, yaml.ScalarEvent):
            size = len(event.value) + 1
            height = 0
            anchors[event.anchor] = size, height
        elif isinstance(event, yaml.AliasEvent):
            size, height = anchors.get(event.anchor, (0, 0))
            _check_depth(len(parents) - 1 + height)
            alias_chars += size
            if alias_chars > MAX_ALIAS_CHARS:
                raise LimitExceeded(f"its aliases expand to more than {MAX_ALIAS_CHARS:,} characters")
        else:
            continue
        anchor, parent_size, parent_height = parents[-1]
        parents[-1] = anchor, parent_size + size, max(parent_height, height + 1)


def _check_size(text: str | bytes) -> None:
    if len(text) > MAX_DOCUMENT_CHARS:
        raise LimitExceeded(f"it has more than {MAX_DOCUMENT_CHARS:,} characters")


def _check_depth(depth: int) -> None:
    if depth > MAX_DEPTH:
        raise LimitExceeded(f"the nesting is too deep; at most {MAX_DEPTH} levels are allowed")


def describe_yaml_error(text: str, error: yaml.YAMLError) -> tuple[int, str]:
    """Return the line number, starting at 1, and the description of a YAML error."""
    mark = getattr(error, "problem_mark", None)
    line = mark.line if mark else 0
    problem = getattr(error, "problem", None) or str(error).split("\n")[0]
    if "cannot start any token" in problem and "\t" in text.split("\n")[line]:
        problem = "it has a tab; use spaces"
    return line + 1, problem
