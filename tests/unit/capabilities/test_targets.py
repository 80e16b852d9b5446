"""Test that only the text between markers is generated."""

from __future__ import annotations

import re
from pathlib import Path
from random import Random

import pytest

from airflow_handoff.capabilities.config import MatrixTarget
from airflow_handoff.capabilities.render.html import GENERATED_MARKER
from airflow_handoff.capabilities.targets import regenerate_target, rewrite_regions
from airflow_handoff.exceptions import CapabilitiesError

README = MatrixTarget(Path("README.md"), "md")
BEGIN = "<!-- handoff:begin matrix -->"
END = "<!-- handoff:end -->"


def section(what: str) -> str:
    """Render a region as its own name, in two lines."""
    return f"<{what}>\n."


def test_only_the_regions_change() -> None:
    """Any number of them in one file, each with what its marker asks for."""
    text = (
        "a\n<!-- handoff:begin matrix -->\nold\n<!-- handoff:end -->\nb\n"
        "<!--handoff:begin  sdk  rust-->\n<!-- handoff:end -->\nc"
    )
    once = rewrite_regions(text, README, section)
    assert once == (
        "a\n<!-- handoff:begin matrix -->\n\n<matrix>\n.\n\n<!-- handoff:end -->\nb\n"
        "<!--handoff:begin  sdk  rust-->\n\n<sdk rust>\n.\n\n<!-- handoff:end -->\nc"
    )
    assert rewrite_regions(once, README, section) == once


def test_other_formats_have_markers_too() -> None:
    """Markers work in reStructuredText comments and in indented HTML comments."""
    rst = rewrite_regions(
        ".. handoff:begin matrix\n.. handoff:end\n", MatrixTarget(Path("a.rst"), "rst"), section
    )
    assert rst == ".. handoff:begin matrix\n\n<matrix>\n.\n\n.. handoff:end\n"
    page = rewrite_regions(
        "  <!-- handoff:begin matrix -->\n  <!-- handoff:end -->\n", MatrixTarget(Path("a"), "html"), section
    )
    assert "<matrix>" in page


def test_markers_in_an_example_are_text() -> None:
    """Documentation shows them in a fence, also in a longer one around another."""
    example = "````md\n```\n<!-- handoff:begin matrix -->\n```\n<!-- handoff:begin matrix -->\n````\n"
    real = "<!-- handoff:begin matrix -->\n<!-- handoff:end -->\n"
    assert rewrite_regions(example + real, README, section).startswith(
        example + "<!-- handoff:begin matrix -->\n\n<matrix>"
    )
    with pytest.raises(CapabilitiesError, match="no markers"):
        rewrite_regions(example, README, section)


#: The text before a pair of markers, and their indentation.
CONTAINERS = [
    ("Text\n", ""),
    ("Text\n\n", "  "),
    ("- Item\n\n", "  "),
    ("1. Item\n   - Nested\n\n", "     "),
    ("- Item\n\n", "\t"),
    ('=== "Go"\n\n', "    "),
    ('!!! note\n\n    === "Go"\n\n        Text\n\n', "        "),
    ("> Quote\n>\n", "> "),
    ("<details>\n<summary>Go</summary>\n\n", ""),
    ("```code``` in a sentence\n\n", ""),
    ("Text\n\n    ```\n\n", ""),
    ("- ```\n  The list ends this block.\n\nText\n\n", ""),
]
EXAMPLES = [
    f"```md\n{BEGIN}\n{END}\n```\n",
    f"~~~\n```\n{BEGIN}\n~~~\n",
    f"```\n    ```\n> ```\n{END}\n```\n",
    f"Text\n\n    {BEGIN}\n    {END}\n",
    f"Text\n\n\t{BEGIN}\n",
    f"- Item\n\n      {BEGIN}\n",
    f"- ```md\n  {BEGIN}\n  ```\n",
    f'=== "Go"\n\n    ```md\n    {BEGIN}\n    ```\n',
    f"> ```\n> {END}\n> ```\n",
    f"```{{code-block}} md\n{BEGIN}\n```\n",
    f"Write `{BEGIN}`, and then\n`{END}`.\n",
    "Trailing spaces  \n\x0c\x85\u2028\u00a0é\n",
]


@pytest.mark.parametrize("seed", range(10))
def test_generated_files(seed: int, tmp_path: Path) -> None:
    """Every region is filled, and every other byte is kept, also line ends and a byte order mark."""
    random = Random(seed)
    target = MatrixTarget(tmp_path / "README.md", "md")
    for _ in range(30):
        newlines = random.choice([["\n"], ["\r\n"], ["\r"], ["\n", "\r\n"]])

        def end_lines(text: str, newlines: list[str] = newlines) -> str:
            return re.sub("\n", lambda _: random.choice(newlines), text)

        before = after = ""
        for number in range(random.randint(1, 4)):
            opening, indent = random.choice(CONTAINERS)
            example = random.choice(["", f"{random.choice(EXAMPLES)}\nText\n\n"])
            newline = random.choice(newlines)
            head = end_lines(example + opening) + f"{indent}<!-- handoff:begin {number} -->{newline}"
            tail = end_lines(f"{indent}{END}\n\nText\n\n")
            old_lines = random.choice(["", f"{indent}old\n", "\n| old |\n" if not indent else ""])
            new_lines = [indent.rstrip(), f"{indent}<{number}>", f"{indent}.", indent.rstrip(), ""]
            before += head + end_lines(old_lines) + tail
            after += head + newline.join(new_lines) + tail
        if random.random() < 0.3:
            before = before.rstrip().removesuffix("Text").rstrip()
            after = after.rstrip().removesuffix("Text").rstrip()
        bom = random.choice(["", "\ufeff"])
        target.path.write_bytes((bom + before).encode())
        assert regenerate_target(target, section, None) == (bom + after).encode(), before
        target.path.write_bytes((bom + after).encode())
        assert regenerate_target(target, section, None) is None, after


def test_marker_after_a_byte_order_mark() -> None:
    """The mark is not part of the first line."""
    text = rewrite_regions(f"\ufeff{BEGIN}\n{END}", README, section)
    assert text == f"\ufeff{BEGIN}\n\n<matrix>\n.\n\n{END}"


def test_markers_in_directives() -> None:
    """Tabs of MyST and Sphinx contain text, and their literal blocks contain examples."""
    myst = f"````{{tab-set}}\n```{{tab-item}} Go\n{BEGIN}\n{END}\n```\n````\n"
    assert f"{BEGIN}\n\n<matrix>\n" in rewrite_regions(myst, README, section)
    examples = "Write::\n\n   .. handoff:begin a\n\n.. code-block:: rst\n\n   .. handoff:begin b\n\n"
    tab = ".. tab:: Go\n\n   .. handoff:begin matrix\n{}   .. handoff:end\n"
    target = MatrixTarget(Path("a.rst"), "rst")
    expected = examples + tab.format("\n   <matrix>\n   .\n\n")
    assert rewrite_regions(examples + tab.format(""), target, section) == expected
    assert rewrite_regions(expected.replace("\n   .\n", "\n   .\n\n"), target, section).count("\n\n\n") == 1


def test_table_outside_its_tab_is_outdated() -> None:
    """The same text with another indentation is shown elsewhere."""
    tab = f'=== "Go"\n\n    {BEGIN}\n\n{{}}\n\n    {END}\n'
    assert rewrite_regions(tab.format("<matrix>\n."), README, section) == tab.format("    <matrix>\n    .")


@pytest.mark.parametrize(
    ("text", "line"),
    [
        (f"{BEGIN}{END}\n", 1),
        (f"Text {BEGIN}\n{END}\n", 1),
        (f"- {BEGIN}\n  {END}\n", 1),
        (f"{BEGIN}\n{END} Text\n", 2),
        ("<!--\nhandoff:begin matrix\n-->\n", 2),
        ("{/* handoff:begin matrix */}\n", 1),
        ("[//]: # (handoff:begin matrix)\n", 1),
        (f"<div>\n\n    {BEGIN}\n    {END}\n</div>\n", 3),
        (f"Text\n    {BEGIN}\n    {END}\n", 2),
        (f"```\n\n{BEGIN}\n{END}\n", 3),
    ],
)
def test_unusable_marker(text: str, line: int) -> None:
    """It is reported with its line, even if the file also has a usable pair."""
    with pytest.raises(CapabilitiesError, match="this marker") as raised:
        rewrite_regions(f"{BEGIN}\n{END}\n{text}", README, section)
    assert raised.value.line == line + 2


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("<!-- handoff:begin matrix -->\n", 1),
        ("a\n<!-- handoff:end -->\n", 2),
        ("<!-- handoff:begin a -->\n<!-- handoff:begin b -->\n<!-- handoff:end -->\n", 2),
    ],
)
def test_unmatched_marker(text: str, line: int) -> None:
    """The error has the line number, and nothing is written."""
    with pytest.raises(CapabilitiesError, match="has no `handoff:") as raised:
        rewrite_regions(text, README, section)
    assert raised.value.line == line


def test_missing_markers() -> None:
    """The error shows the markers in the file's comment syntax."""
    with pytest.raises(CapabilitiesError, match=r"`\.\. handoff:begin matrix` and `\.\. handoff:end`"):
        rewrite_regions("text\n", MatrixTarget(Path("a.rst"), "rst"), section)


def test_full_page_generation(tmp_path: Path) -> None:
    """Only new files and previously generated pages are written in full."""
    new, page = MatrixTarget(tmp_path / "new.md", "md"), MatrixTarget(tmp_path / "page.html", "html")
    assert regenerate_target(new, section, None) == f"{BEGIN}\n\n<matrix>\n.\n\n{END}\n".encode()
    assert regenerate_target(page, section, lambda: "whole") == b"whole"
    page.path.write_text(f"<!doctype html>\n{GENERATED_MARKER}\nold")
    assert regenerate_target(page, section, lambda: "whole") == b"whole"
    page.path.write_text("<!doctype html>\nmine")
    with pytest.raises(CapabilitiesError, match="not generated"):
        regenerate_target(page, section, lambda: "whole")
    page.path.write_text("mine\n<!-- handoff:begin matrix -->\n<!-- handoff:end -->\n")
    assert regenerate_target(page, section, lambda: "whole").startswith(b"mine\n")
