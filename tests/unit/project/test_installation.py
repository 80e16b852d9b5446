"""Package versions and installation instructions."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest
from packaging.version import Version
from scripts.installer import find_python
from scripts.version import NEXT, version

ROOT = Path(__file__).resolve().parents[3]
#: These names are not registered on any index, so anyone could publish code under them.
UNPUBLISHED = ("airflow-provider-handoff", "airflow-handoff-sdk", "airflow_handoff")


@pytest.fixture
def clone(tmp_path):
    """A new repository; calling it makes a commit."""

    def git(*arguments: str) -> None:
        subprocess.run(["git", *arguments], cwd=tmp_path, check=True, capture_output=True)

    def commit(*options: str) -> str:
        who = ("-c", "user.name=Ada", "-c", "user.email=ada@example.org")
        git(*who, "commit", "--quiet", "--allow-empty", "-m", "Change", *options)
        return version(tmp_path)

    git("init", "--quiet")
    commit.git = git
    return commit


@pytest.mark.needs("git")
def test_the_version_increases_with_each_commit(clone, tmp_path):
    """Versions increase with each commit. Tags and source distributions have fixed versions."""
    built = [clone() for _ in range(5)]
    assert sorted(set(built), key=Version) == built
    assert Version(built[-1]) < Version(NEXT)
    clone.git("tag", f"v{NEXT}")
    assert version(tmp_path) == NEXT
    (tmp_path / "PKG-INFO").write_text("Metadata-Version: 2.4\nName: x\nVersion: 0.2.0.dev7\n\nText\n")
    assert version(tmp_path) == "0.2.0.dev7"


@pytest.mark.needs("git")
def test_without_git_it_is_older_than_every_commit(clone, tmp_path):
    """An archive that was downloaded can be built, too."""
    newer = clone()
    shutil.rmtree(tmp_path / ".git")
    assert Version(version(tmp_path)) < Version(newer)


@pytest.mark.full
def test_the_version_is_known_on_an_unsupported_python():
    """Otherwise pip shows a traceback, instead of the Python that Handoff requires."""
    command = [find_python("3.10"), "-B", "-c", "from scripts.version import version; print(version())"]
    assert subprocess.check_output(command, cwd=ROOT, text=True).strip() == version()


@pytest.mark.slow
def test_docs_do_not_install_unpublished_packages():
    """No command, message or generated file takes one of our packages from an index."""
    names = "|".join(map(re.escape, UNPUBLISHED))
    # `@ git+URL` or `--git URL` after a name is an address, and `= { path = ...}` is a folder.
    taken = re.compile(
        rf"(?:pip3? install|uv add|cargo (?:add|install)|npm install)[^`\n]*[ '\"](?:{names})"
        r"(?!.* @ git| --git )"
        rf"|^(?:{names}) = \"|(?:install|upgrade) (?:{names})",
        re.MULTILINE,
    )
    folders = ("provider", "docs", "example_dags", "scripts", "sdks")
    paths = [*ROOT.glob("*.md"), *(path for folder in folders for path in (ROOT / folder).rglob("*"))]
    wrong = {}
    for path in paths:
        is_text = path.suffix in {".md", ".py", ".toml", ".yaml", ".rs", ".go", ".html", ".sh"}
        if is_text and path.is_file() and (found := taken.findall(path.read_text(encoding="utf-8"))):
            wrong[path] = found
    assert wrong == {}
