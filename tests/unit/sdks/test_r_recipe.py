"""The R script of the manual, without Airflow."""

from __future__ import annotations

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.needs("Rscript")]

PAGE = Path(__file__).parents[3] / "docs/language-sdks/without-an-sdk.md"


@pytest.mark.parametrize("cities", [["NA"], ["NA", None], ["NaN", "Inf", "-Inf"], [None], []], ids=str)
def test_text_that_looks_like_a_missing_value_is_unchanged(tmp_path, cities):
    """NA is also the country code of Namibia."""
    script = tmp_path / "overdue.R"
    script.write_text(re.search(r"```r\n(.*?)```", PAGE.read_text(encoding="utf-8"), re.S)[1])
    rows = [{"city": city, "due": None, "days_overdue": None} for city in cities]
    output = subprocess.check_output(
        ["Rscript", script, "2026-12-31"],
        input=json.dumps(rows).encode(),
        env={"PATH": os.environ["PATH"], "LANG": "C.UTF-8"},
    )
    assert json.loads(output) == rows
