"""Select the comparisons that the installed standard provider supports."""

from __future__ import annotations

from importlib.metadata import version

import pytest
from packaging.version import Version

needs_current_standard_provider = pytest.mark.skipif(
    Version(version("apache-airflow-providers-standard")) < Version("1.13"),
    reason="This standard provider has no response_timeout, hitl_summary or field schemas to compare with.",
)
