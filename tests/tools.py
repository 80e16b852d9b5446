"""Optional programs. Without one, a test is skipped, or fails in CI."""

from __future__ import annotations

import os
from typing import NoReturn

import pytest
from dev.services import has_tool


def skip_or_fail(reason: str) -> NoReturn:
    """Skip the test, or fail it in CI, where everything must be installed."""
    if os.environ.get("CI") == "true":
        pytest.fail(reason)
    pytest.skip(reason)


def require_tools(*names: str) -> None:
    """End the test unless the programs are installed. The marker ``needs`` calls this."""
    if missing := [name for name in names if not has_tool(name)]:
        skip_or_fail(f"Not installed: {', '.join(missing)}. `make tools` installs all but the compilers.")
