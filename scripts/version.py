"""Compute the package version for hatchling. Versions increase with each commit.

This must also run on an older Python, because pip builds the metadata before it checks ``requires-python``.
"""

from __future__ import annotations

import subprocess
import time
from email.parser import Parser
from pathlib import Path

#: The next release. A commit with the matching tag, such as ``v0.15.0``, gets this version.
NEXT = "0.15.0"
ROOT = Path(__file__).resolve().parents[1]


def version(root: Path = ROOT) -> str:
    """Return the release version, or a development version based on the commit time.

    Unlike a commit count, the time is available in a shallow clone. Two more digits distinguish commits from
    the same second. A source distribution keeps its version, and a tree without Git history gets ``dev0``.
    """
    built = root / "PKG-INFO"
    if built.exists():
        return Parser().parsestr(built.read_text(encoding="utf-8"))["Version"]
    if not (root / ".git").exists() or not (commits := git(root, "log", "-100", "--format=%ct").split()):
        return f"{NEXT}.dev0"
    if f"v{NEXT}" in git(root, "tag", "--points-at", "HEAD").split():
        return NEXT
    when = time.strftime("%Y%m%d%H%M%S", time.gmtime(int(commits[0])))
    return f"{NEXT}.dev{when}{commits.count(commits[0]) - 1:02}"


def git(root: Path, *arguments: str) -> str:
    """Return the output of a Git command, or an empty string if it fails."""
    try:
        done = subprocess.run(["git", *arguments], cwd=root, capture_output=True, text=True, check=False)
    except OSError:
        return ""
    return done.stdout if done.returncode == 0 else ""
