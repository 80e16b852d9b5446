"""Render capability tables deterministically as Markdown, reStructuredText, HTML or JSON."""

from __future__ import annotations

from airflow_handoff.capabilities.render.blocks import Block
from airflow_handoff.capabilities.render.html import render_html
from airflow_handoff.capabilities.render.markdown import render_markdown
from airflow_handoff.capabilities.render.rst import render_rst

RENDERERS = {"md": render_markdown, "rst": render_rst, "html": render_html}


def render_blocks(blocks: tuple[Block, ...], output_format: str) -> str:
    """Render blocks as ``md``, ``rst`` or ``html``, without a trailing newline."""
    return RENDERERS[output_format](blocks).rstrip("\n")
