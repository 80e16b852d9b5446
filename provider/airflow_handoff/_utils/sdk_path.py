"""Locate the language SDKs that are included in this package."""

from __future__ import annotations

from pathlib import Path

from airflow_handoff.exceptions import EnvironmentUnfit

_PACKAGE = "airflow_handoff_sdk"
_PACKAGE_DIR = Path(__file__).resolve().parents[1]
#: The location in an editable install.
_SDKS_DIR = _PACKAGE_DIR.parents[1] / "sdks"
_BUILD_FILES = {"rust": "Cargo.toml", "go": "go.mod"}


def python_sdk_path() -> Path:
    """Return the folder to put on ``PYTHONPATH`` so that ``airflow_handoff_sdk`` can be imported.

    The wheel includes the SDK in ``airflow_handoff/_sdk``. An editable install uses the source tree.

    :returns: The absolute path of a directory that contains only that package.
    :raises EnvironmentUnfit: If the SDK is missing.
    """
    return _find_folder_with_file(
        f"{_PACKAGE}/__init__.py", _PACKAGE_DIR / "_sdk", _SDKS_DIR / "python" / "src"
    )


def sdk_sources(language: str) -> Path:
    """Return the source directory of the Go or Rust SDK, which are not published in a registry.

    :param language: ``rust`` or ``go``.
    :raises EnvironmentUnfit: If the SDK is missing.
    """
    return _find_folder_with_file(
        _BUILD_FILES[language], _PACKAGE_DIR / "_sdk_sources" / language, _SDKS_DIR / language
    )


def _find_folder_with_file(file: str, *candidates: Path) -> Path:
    for folder in candidates:
        if (folder / file).is_file():
            return folder
    locations = " or ".join(str(folder) for folder in candidates)
    raise EnvironmentUnfit(f"The SDK was not found in {locations}; reinstall Handoff from its repository.")
