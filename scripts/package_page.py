"""Prepare a package's README and metadata for a package index, where relative links do not work."""

from __future__ import annotations

import posixpath
import re
from pathlib import Path

#: Code, which stays as it is, or a link whose target has no scheme and is not an anchor.
_CODE_OR_LINK = re.compile(
    r"^```.*?^```|`[^`\n]*`|(?P<label>!?\[[^\]]*\])\((?!\w+:|#)(?P<target>[^)\s]+)\)",
    re.MULTILINE | re.DOTALL,
)
_UNPUBLISHED_PARAGRAPH = re.compile(r"^Handoff \(`([\w-]+)`\) is not on a package index yet\.(?:.+\n)+", re.M)


def render_page(readme: str, folder: str, repository_url: str, revision: str) -> str:
    """Return a README with links into its repository on GitHub.

    :param folder: The directory of the README, relative to the repository.
    """

    def resolve_link(match: re.Match[str]) -> str:
        if match["target"] is None:
            return match[0]
        view = "raw" if match["label"].startswith("!") else "blob"
        path = posixpath.normpath(posixpath.join(folder, match["target"]))
        return f"{match['label']}({repository_url}/{view}/{revision}/{path})"

    page = _UNPUBLISHED_PARAGRAPH.sub(
        r"To use it, run `pip install '\1[pandas]'` in Airflow's environment.\n", readme
    )
    return _CODE_OR_LINK.sub(resolve_link, page)


def prepare_package(checkout: Path, folder: str, repository_url: str, revision: str) -> None:
    """Rewrite the README of a package in a temporary checkout, and add the project's URLs."""
    readme = checkout / folder / "README.md"
    page = render_page(readme.read_text(encoding="utf-8"), folder, repository_url, revision)
    readme.write_text(page, encoding="utf-8")
    urls = {
        "Source": repository_url,
        "Documentation": f"{repository_url}/tree/{revision}/docs",
        "Changelog": f"{repository_url}/blob/{revision}/CHANGELOG.md",
    }
    with (checkout / folder / "pyproject.toml").open("a", encoding="utf-8") as pyproject:
        pyproject.write("\n[project.urls]\n")
        pyproject.writelines(f'{name} = "{url}"\n' for name, url in urls.items())
