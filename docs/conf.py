"""Sphinx configuration: MyST Markdown, warnings are errors (``make docs``)."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import Any

import airflow_handoff
from airflow_handoff._utils.sdk_path import python_sdk_path

# autodoc imports the Python SDK.
sys.path.insert(0, str(python_sdk_path()))

project = "Handoff"
copyright = "the Handoff contributors"
release = version = airflow_handoff.__version__
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx_click"]
smartquotes = False  # CLI examples must survive copy and paste
autodoc_typehints = "signature"
myst_enable_extensions = ["colon_fence", "deflist"]
myst_heading_anchors = 4
exclude_patterns = ["_build"]
html_theme = "furo"
html_static_path = ["_static"]
html_css_files = ["handoff.css"]
html_js_files = [("ranking.js", {"defer": "defer"})]  # Runs after searchtools.js has defined Scorer.
html_title = f"Handoff {release.partition('.dev')[0]}"


def show_guide(_app: Any, page: str, source: list[str]) -> None:
    """Replace an SDK's placeholder page with the README that it links to."""
    guide = re.search(r"\(\.\./(\.\./sdks/\w+/README\.md)\)", source[0])
    if page.startswith("language-sdks/sdk-") and guide:
        text = (Path(__file__).parent / guide[1]).read_text()
        source[0] = text.replace("```rust,no_run", "```rust").replace("](../../docs/", "](../")


def setup(app: Any) -> None:
    """Register the build hooks."""
    app.connect("source-read", show_guide)
