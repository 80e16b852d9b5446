"""Generate the reference tables and examples in the docs, and the SDKs' types.

``--check`` writes nothing, and exits with 1 if a file is out of date.
"""

from __future__ import annotations

import sys
from pathlib import Path

import generate_docs
import generate_sdks

ROOT = Path(__file__).resolve().parents[1]


def render_outputs() -> dict[Path, str]:
    """Return the content of every fully or partly generated file."""
    return generate_docs.render_outputs() | generate_sdks.render_outputs()


def main() -> int:
    """Update outdated files, or list them with ``--check``."""
    check = "--check" in sys.argv
    stale = {
        path: text
        for path, text in render_outputs().items()
        if not path.exists() or path.read_text(encoding="utf-8") != text
    }
    for path, text in stale.items():
        if not check:
            path.write_text(text, encoding="utf-8")
        print(f"{path.relative_to(ROOT)}: {'out of date, run scripts/generate.py' if check else 'written'}")
    return int(check and bool(stale))


if __name__ == "__main__":
    sys.exit(main())
