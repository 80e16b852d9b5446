"""Read user-edited text files, and parse JSON and YAML within limits."""

from __future__ import annotations

import errno
import functools
import io
import json
import re
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import yaml

#: The limits of a document: its characters, its nesting, and the characters that YAML aliases add to it.
MAX_DOCUMENT_CHARS = 16 * 1024 * 1024
MAX_DEPTH = 100
MAX_ALIAS_CHARS = 1024 * 1024
#: The limit of keys and values in a YAML document, because PyYAML builds only about 100,000 per second.
MAX_YAML_NODES = 250_000
_JSON_TOKEN = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"?|[][{}]', re.DOTALL)
#: Web pages put no-break spaces into copied text, and YAML does not take them for the spaces of its syntax.
_MISPLACED_NO_BREAK_SPACE = re.compile(r"(^[ -]*|:)\xa0|\xa0(#|$)")
_NO_BREAK_SPACE_PROBLEM = "it has a no-break space (U+00A0); use an ordinary space, or quote the value"
#: YAML 1.1 reads ``2:30`` in base 60 and ``0123`` in base 8.
_MISREAD_NUMBER = re.compile(r":|^[-+]?0[0-9_]+$")


class LimitExceeded(ValueError):
    """Raised when a document is too large, too deeply nested, or expands too far."""


def read_user_bytes(path: Path) -> bytes:
    """Read a YAML or JSON file for its parser, which also accepts UTF-16.

    :raises OSError: If the file cannot be read or is too large.
    """
    with path.open("rb") as file:
        data = file.read(MAX_DOCUMENT_CHARS + 1)
    if len(data) > MAX_DOCUMENT_CHARS:
        raise OSError(errno.EFBIG, f"it has more than {MAX_DOCUMENT_CHARS:,} bytes", str(path))
    return data


def read_user_text(path: Path) -> str:
    """Read a UTF-8 file, removing the byte order mark and normalizing line endings.

    :raises OSError: If the file cannot be read or has another encoding.
    """
    try:
        return io.TextIOWrapper(io.BytesIO(read_user_bytes(path)), encoding="utf-8-sig").read()
    except UnicodeDecodeError as error:
        reason = f"byte {error.start} is not valid UTF-8; save it as UTF-8"
        raise OSError(errno.EILSEQ, reason, str(path)) from None


def read_yaml(path: Path) -> Any:
    """Parse a file that a user has typed: JSON if it has that suffix, and otherwise YAML.

    :raises OSError: If the file cannot be read or parsed.
    """
    import yaml

    data = read_user_bytes(path)
    if path.suffix.lower() == ".json":  # YAML 1.1 takes 1e-05 for text, and refuses surrogate pairs.
        return _parse_json_file(path, data)
    try:
        return load_yaml(data, build_strict_loader())
    except yaml.YAMLError as error:
        line, problem = describe_yaml_error(data, error)
        raise OSError(errno.EINVAL, f"invalid YAML on line {line}: {problem}", str(path)) from None
    except ValueError as error:
        raise OSError(errno.EINVAL, f"invalid YAML: {error}", str(path)) from None


def _parse_json_file(path: Path, data: bytes) -> Any:
    try:
        return load_json(data, _build_unique_mapping)
    except ValueError as error:
        raise OSError(errno.EINVAL, f"invalid JSON: {error}", str(path)) from None


def _build_unique_mapping(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    for key, count in Counter(key for key, _ in pairs).most_common(1):
        if count > 1:
            raise ValueError(f"the key {key!r} is repeated")
    return dict(pairs)


def load_json(text: str | bytes, build_object: Callable[[list[tuple[str, Any]]], Any] | None = None) -> Any:
    """Parse JSON.

    :param build_object: Gets the members of each object.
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
    return json.loads(text, object_pairs_hook=build_object)


def load_yaml(text: str | bytes, loader: Any = None) -> Any:
    """Parse YAML without constructing custom objects.

    :param loader: A safe loader class. Defaults to PyYAML's.
    :raises yaml.YAMLError: If it is invalid.
    :raises ValueError: If it exceeds a limit or a value cannot be read.
    """
    import yaml

    _check_yaml_limits(text)
    try:
        return yaml.load(text, Loader=loader or get_safe_loader())  # noqa: S506
    except (AttributeError, LookupError, TypeError, OverflowError):  # For example, from "!!bool x".
        raise ValueError("a value does not match its tag") from None


def get_safe_loader() -> Any:
    """Return PyYAML's safe loader, in C if that is available."""
    import yaml

    return getattr(yaml, "CSafeLoader", yaml.SafeLoader)


@functools.cache
def build_strict_loader(*, allow_repeated_keys: bool = False) -> Any:
    """Return a loader for typed files, which refuses the typing errors that PyYAML would silently misread.

    A time such as ``2:30`` and a number with a leading zero stay text.
    """
    loader: Any = type("StrictLoader", (get_safe_loader(),), {})
    if not allow_repeated_keys:
        loader.add_constructor("tag:yaml.org,2002:map", _construct_mapping)
    loader.add_constructor("tag:yaml.org,2002:int", _construct_number)
    loader.add_constructor("tag:yaml.org,2002:float", _construct_number)
    loader.add_constructor("tag:yaml.org,2002:str", _construct_text)
    return loader


def _construct_mapping(loader: Any, node: yaml.MappingNode) -> Any:
    seen_keys = set()
    for key, _ in node.value:
        identity = (key.tag, str(key.value))
        if identity in seen_keys:
            problem = f"the key {key.value!r} is repeated; remove it, or start a new item with a dash"
            raise _build_node_error(key, problem)
        seen_keys.add(identity)
    return loader.construct_yaml_map(node)


def _construct_number(loader: Any, node: yaml.ScalarNode) -> Any:
    if _MISREAD_NUMBER.search(node.value):
        return node.value
    return get_safe_loader().yaml_constructors[node.tag](loader, node)


def _construct_text(loader: Any, node: yaml.ScalarNode) -> Any:
    text = loader.construct_scalar(node)
    if not node.style and _MISPLACED_NO_BREAK_SPACE.search(text):
        raise _build_node_error(node, _NO_BREAK_SPACE_PROBLEM)
    return text


def _build_node_error(node: yaml.Node, problem: str) -> yaml.YAMLError:
    import yaml

    return yaml.MarkedYAMLError(problem=problem, problem_mark=node.start_mark)


def _check_yaml_limits(text: str | bytes) -> None:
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


def describe_yaml_error(data: bytes, error: yaml.YAMLError) -> tuple[int, str]:
    """Return the line number, starting at 1, and the description of a YAML error."""
    import yaml

    if isinstance(error, yaml.reader.ReaderError):
        return data.count(b"\n", 0, error.position) + 1, f"{error.reason}; save it as UTF-8"
    problem = getattr(error, "problem", None) or str(error).split("\n")[0]
    # The parser notices a missing colon only on a later line.
    mark = getattr(error, "context_mark" if "expected ':'" in problem else "problem_mark", None)
    line = mark.line if mark else 0
    lines = data.decode(json.detect_encoding(data), errors="replace").split("\n")
    line_text = "".join(lines[line : line + 1])
    if "cannot start any token" in problem and "\t" in line_text:
        return line + 1, "it has a tab; use spaces"
    # After such a space, the parser reads on as if in a text, and fails only at the next key.
    earlier = [number for number, text in enumerate(lines[:line]) if text.strip()[:1] not in ("", "#")]
    suspects = earlier[-1:] if "mapping values are not allowed" in problem else []
    for number in (*suspects, line):
        if _MISPLACED_NO_BREAK_SPACE.search("".join(lines[number : number + 1]).rstrip("\r")):
            return number + 1, _NO_BREAK_SPACE_PROBLEM
    return line + 1, problem
