"""Render capability tables deterministically as Markdown, reStructuredText, HTML or JSON."""

from __future__ import annotations

from airflow_handoff.capabilities.render.blocks import Block
from airflow_handoff.capabilities.render.html import to_html, to_page
from airflow_handoff.capabilities.render.markdown import to_markdown
from airflow_handoff.capabilities.render.rst import to_rst

RENDERERS = {"md": to_markdown, "rst": to_rst, "html": to_html}


def render(blocks: tuple[Block, ...], output_format: str) -> str:
    """Render blocks as ``md``, ``rst`` or ``html``, without a trailing newline."""
    return RENDERERS[output_format](blocks).rstrip("\n")


__all__ = ["render", "to_html", "to_markdown", "to_page", "to_rst"]
