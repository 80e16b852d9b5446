"""Selects the files of a project that belong in its bundle."""

from __future__ import annotations

import os
import re
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple
from zipfile import BadZipFile, ZipFile

from airflow_handoff_sdk.ignored import find_ignored_files, has_unread_rules
from airflow_handoff_sdk.loading import MAGIC

ARCHIVE_MANIFEST = "airflow-metadata.yaml"
#: The files that can register a project's tasks, in the order of precedence.
ENTRY_FILES = ("tasks.py", "main.py")
_VERSION_CONTROL = (".git", ".hg", ".svn", ".bzr", ".jj")
_CACHES = ("__pycache__", ".pytest_cache", ".mypy_cache", ".ruff_cache", ".hypothesis", ".tox", ".nox")
#: What editors and file managers keep in a project. It can have the passwords of run configurations.
_EDITOR_FILES = (".idea", ".vscode", ".ipynb_checkpoints", ".DS_Store", "*~", "#*#", ".*.sw[n-p]")
#: The folders that Handoff's commands write, and that a new project's ``.gitignore`` lists.
_OUTPUT_FOLDERS = ("bundles", "dags")
#: A folder with one of these is a virtual environment or a cache.
_MARKERS = ("pyvenv.cfg", "conda-meta", "CACHEDIR.TAG")
_SETTINGS_SUFFIXES = ("json", "toml", "yaml", "yml", "ini", "csv", "txt")
_SECRET_STEMS = ("*credentials*", "secret", "secrets", ".secrets", "secrets.*", "*password")
#: The usual names and folders of files with credentials. No name may match a certificate, but a folder can.
CREDENTIAL_NAMES = (
    *("*.env", ".netrc", ".pgpass", ".pypirc", "*.tfstate", "*.tfstate.backup"),
    *("id_rsa", "id_dsa", "id_ecdsa", "id_ed25519", "*.key", "key.pem", "*priv*key.pem"),
    *("credentials", "*service[-_]account*.json", "client_secret*.json", "token.json"),
    *(f"{stem}.{suffix}*" for stem in _SECRET_STEMS for suffix in _SETTINGS_SUFFIXES),
    *(
        "secrets/*",
        ".secrets",
        ".secrets/*",
        "*accesskeys.csv",
        "token.pickle",
        "_netrc",
        "*.ppk",
        "*.tfvars.json",
    ),
    *(".vault-token", ".databrickscfg", ".pg_service.conf", ".dbt/profiles.yml", "gh/hosts.yml"),
    *(".aws/*", ".azure/*", ".ssh/*", ".config/gcloud/*"),
    *(".git-credentials", ".npmrc", ".boto", ".s3cfg", ".my.cnf", ".htpasswd", "*.env.*", "*.tfvars"),
    *("kubeconfig", ".kube/config", ".docker/config.json", "*.p12", "*.pfx", "*.jks", "*.keytab"),
)
#: A private key, also inside the JSON of a service account, whose file can have any name.
_PRIVATE_KEY = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY(?: BLOCK)?-----")
_MAX_KEY_FILE_BYTES = 65_536


class Patterns(NamedTuple):
    """The values of ``--include`` and ``--exclude``, as normalized paths in the project."""

    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()


class Selection(NamedTuple):
    """The paths in a project, relative to its folder.

    :param files: what a bundle with several modules has.
    :param included: those of *files* that ``--include`` asks for.
    :param hidden: those of *files* that are hidden, or are links to a hidden file.
    :param ignored: those of *files* that Git ignores.
    :param has_unread_rules: whether *ignored* is unknown, because Git is not installed.
    :param credentials: the credentials that are left out because ``--include`` does not name them.
    :param left_out: whatever else is left out. A folder ends with a slash.
    """

    files: list[str]
    included: list[str]
    hidden: list[str]
    ignored: list[str]
    has_unread_rules: bool
    credentials: list[str]
    left_out: list[str]


def select_files(project: Path, output: Path, patterns: Patterns) -> Selection:
    """Decide for each file of a project whether it belongs in the bundle *output*."""
    found, left_out = _walk_project(project, output, patterns)
    included = {name for name in found if _is_included(project, name, patterns)}
    ignored = find_ignored_files(project, found)
    credentials = {name for name in set(found) - included if is_credential(project, name)}
    outputs = {name for name in ignored - included - credentials if matches_patterns(name, _OUTPUT_FOLDERS)}
    omitted = credentials | outputs
    files = [name for name in found if name not in omitted]
    return Selection(
        files=files,
        included=sorted(included),
        hidden=[name for name in files if _is_hidden(project, name)],
        ignored=sorted(ignored - omitted),
        has_unread_rules=has_unread_rules(project, files),
        credentials=sorted(credentials),
        left_out=[*left_out, *sorted(outputs)],
    )


def matches_patterns(name: str, patterns: tuple[str, ...]) -> bool:
    """Return whether a pattern matches a path, or one of its folders."""
    paths = [str(path) for path in (Path(name), *Path(name).parents) if path.name]
    return any(pattern in (path, ".") or fnmatchcase(path, pattern) for pattern in patterns for path in paths)


def is_credential(project: Path, name: str) -> bool:
    """Return whether a file, or the target of this link, is named like credentials or has a private key."""
    path = project / name
    if path.suffix == ".py":  # A program cannot run without its modules.
        return False
    target = path.resolve()
    if project.resolve() in target.parents:  # The name of the project's own folder says nothing.
        target = target.relative_to(project.resolve())
    files = [Path(name.lower()), Path(str(target).lower())]
    if any(file.match(pattern) for file in files for pattern in CREDENTIAL_NAMES):
        return True
    is_small_file = path.is_file() and path.stat().st_size <= _MAX_KEY_FILE_BYTES
    return is_small_file and _PRIVATE_KEY.search(path.read_bytes()) is not None


def _walk_project(project: Path, output: Path, patterns: Patterns) -> tuple[list[str], list[str]]:
    """Return the files that may be packed, and the paths that are left out."""
    files: list[str] = []
    left_out: list[str] = []

    def add_folder(folder: Path, ancestors: tuple[Path, ...], *, is_default: bool) -> None:
        for path in sorted(folder.iterdir()):
            name = path.relative_to(project).as_posix()
            if not os.access(path, os.R_OK) or path.resolve() in (output.resolve(), *ancestors):
                left_out.append(name + "/" * os.path.isdir(path))
                continue
            is_allowed = not matches_patterns(name, patterns.exclude) and _is_project_path(path, ancestors)
            is_named = any(f"{pattern}/".startswith(f"{name}/") for pattern in patterns.include)
            is_wanted = is_default or _is_included(project, name, patterns)
            if path.is_dir() and (is_named or is_allowed):
                add_folder(path, (*ancestors, path.resolve()), is_default=is_default and is_allowed)
            elif path.is_file() and (name in patterns.include or (is_allowed and is_wanted)):
                files.append(name)
            elif path.name != "__pycache__":
                left_out.append(name + "/" * path.is_dir())

    add_folder(project, (project.resolve(),), is_default=True)
    return files, left_out


def _is_included(project: Path, name: str, patterns: Patterns) -> bool:
    """Return whether ``--include`` asks for a file. One that may be secret needs its exact path."""
    if name in patterns.include:
        return True
    if not matches_patterns(name, patterns.include) or is_credential(project, name):
        return False
    return not any(_is_private(project / path) for path in (Path(name), *Path(name).parents) if path.name)


def _is_project_path(path: Path, ancestors: tuple[Path, ...]) -> bool:
    """Return False for ``.env*``, version control, editors' files, environments, caches and bundles."""
    if _is_private(path) or matches_patterns(path.name, _EDITOR_FILES):
        return False
    if path.is_dir():
        return _is_project_folder(path, ancestors)
    return path.is_file() and not _is_bundle(path)


def _is_hidden(project: Path, name: str) -> bool:
    return "/." in f"/{name}" or (project / name).resolve().name.startswith(".")


def _is_private(path: Path) -> bool:
    names = (path.name, path.resolve().name)  # It may be a link.
    return any(name.lower().startswith(".env") or name in _VERSION_CONTROL for name in names)


def _is_project_folder(path: Path, ancestors: tuple[Path, ...]) -> bool:
    if path.name in _CACHES or any((path / marker).exists() for marker in _MARKERS):
        return False
    if not path.is_symlink():
        return True
    # A link to a package or within the project is part of the program, unlike one to a volume with data.
    target = path.resolve()
    if ancestors[0] in target.parents:
        folders = [folder for folder in (target, *target.parents) if ancestors[0] in folder.parents]
        return all(not _is_private(folder) and _is_project_folder(folder, ancestors) for folder in folders)
    return any(path.glob("*.py"))


def _is_bundle(path: Path) -> bool:
    if path.suffix == ".pyz":
        try:
            with ZipFile(path) as archive:
                return ARCHIVE_MANIFEST in archive.namelist()
        except BadZipFile:
            return False
    with path.open("rb") as file:
        if path.suffix == ".py":  # Elsewhere, a packed script can be one of the project's modules.
            return path.parent.name == "bundles" and b"# airflowMetadata=" in file.read(4096)
        file.seek(max(0, path.stat().st_size - len(MAGIC)))
        return file.read() == MAGIC
