"""Read user-edited text files, tolerating the encodings that editors and shells produce."""

from __future__ import annotations

import codecs
import errno
import io
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import yaml

_UTF16 = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def read_written(path: Path) -> str:
    """Read a UTF-8 or UTF-16 file, removing the byte order mark and normalizing line endings.

    PowerShell's ``>`` writes UTF-16. No-break spaces are replaced because YAML does not treat them as spaces.

    :raises OSError: If the file cannot be read or has another encoding.
    """
    data = path.read_bytes()
    try:
        text = data.decode("utf-16" if data.startswith(_UTF16) else "utf-8-sig")
    except UnicodeDecodeError as error:
        reason = f"byte {error.start} is not valid UTF-8; save it as UTF-8"
        raise OSError(errno.EILSEQ, reason, str(path)) from None
    return io.StringIO(text.replace("\N{NO-BREAK SPACE}", " "), newline=None).read()


def read_yaml(path: Path) -> Any:
    """Parse a YAML or JSON file.

    :raises OSError: If the file cannot be read or parsed.
    """
    import yaml

    text = read_written(path)
    try:
        return yaml.safe_load(text)
    except yaml.YAMLError as error:
        line, problem = yaml_error(text, error)
        raise OSError(errno.EINVAL, f"invalid YAML on line {line}: {problem}", str(path)) from None


def yaml_error(text: str, error: yaml.YAMLError) -> tuple[int, str]:
    """Return the line number, starting at 1, and the description of a YAML error."""
    mark = getattr(error, "problem_mark", None)
    line = mark.line if mark else 0
    problem = getattr(error, "problem", None) or str(error).split("\n")[0]
    if "cannot start any token" in problem and "\t" in text.split("\n")[line]:
        problem = "it has a tab; use spaces"
    return line + 1, problem
