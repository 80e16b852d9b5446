"""The pages of the published packages."""

from __future__ import annotations

import re
import shutil
import tomllib

import pytest
from scripts.package_page import prepare_package, render_page
from tests.unit.code_blocks import FENCE, ROOT

URL = "https://git.example.org/data/handoff"


@pytest.mark.parametrize("folder", [".", "sdks/python"])
def test_page_links_to_files_of_the_repository(tmp_path, folder):
    """Its code is unchanged, and it does not deny being published."""
    (tmp_path / folder).mkdir(parents=True, exist_ok=True)
    for name in ("README.md", "pyproject.toml"):
        shutil.copy(ROOT / folder / name, tmp_path / folder)
    prepare_package(tmp_path, folder, URL, "v1")
    page = (tmp_path / folder / "README.md").read_text()
    targets = re.findall(r"\]\((?!https://pypi)([^)#\s]+)", FENCE.sub("", page))
    assert targets
    for target in targets:
        view = "raw" if target.endswith(".png") else "blob"
        assert target.startswith(f"{URL}/{view}/v1/")
        assert (ROOT / target.partition("/v1/")[2]).exists()
    assert FENCE.findall(page) == FENCE.findall((ROOT / folder / "README.md").read_text())
    assert "package index" not in page
    project = tomllib.loads((tmp_path / folder / "pyproject.toml").read_text())["project"]
    assert project["urls"]["Source"] == URL
    assert (ROOT / folder / project["license-files"][0]).read_text() == (ROOT / "LICENSE").read_text()


def test_code_and_absolute_links_stay():
    """A generic call in Go looks like a link."""
    text = "`Pull[T](ctx)` [site](https://example.org) [top](#top)"
    assert render_page(text, ".", URL, "v1") == text
