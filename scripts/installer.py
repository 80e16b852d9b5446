"""Run uv, and find Python interpreters. Missing tools are installed in ``.tools``."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
TOOLS = ROOT / ".tools"
UV_VERSION = "0.14.1"


class InstallError(RuntimeError):
    """Raised when packages or an interpreter cannot be installed."""


def run_uv(*arguments: str | Path, stdin: str = "") -> str:
    """Run uv in the project root, and return its output.

    Pass relative paths to ``--constraint`` and ``--override``, because uv splits them at spaces.

    :raises InstallError: If uv fails.
    """
    # Among interpreters of one version, prefer the distribution's. Local builds are often unoptimized.
    path = os.pathsep.join(["/usr/bin", str(Path(sys.executable).parent), os.environ["PATH"]])
    variables = {**os.environ, "PATH": path, "UV_PYTHON_PREFERENCE": "system"}
    variables.pop("VIRTUAL_ENV", None)
    command = [str(part) for part in (find_uv(), *arguments)]
    result = subprocess.run(
        command, cwd=ROOT, env=variables, input=stdin, text=True, check=False, capture_output=True
    )
    if result.returncode:
        raise InstallError(f"{result.stderr}`uv {' '.join(command[1:])}` exited with {result.returncode}")
    return result.stdout


def find_uv() -> Path:
    """Return the path of uv, installing it if necessary."""
    home = TOOLS / f"uv-{UV_VERSION}"
    program = home / "bin" / "uv"
    if not program.exists():
        print("Installing uv", flush=True)
        # Use --target, because Debian's Python might not include the venv module.
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--upgrade", "--target", str(home)]
        variables = {**os.environ, "PIP_ROOT_USER_ACTION": "ignore", "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
        subprocess.run([*pip, f"uv=={UV_VERSION}"], check=True, env=variables)
    return program


def find_python(version: str) -> Path:
    """Return an interpreter of a version such as ``3.11``, installing it from conda-forge if necessary."""
    try:
        return Path(run_uv("python", "find", "--system", "--no-project", version).strip())
    except InstallError:
        return install_python(version, TOOLS / f"python-{version}")


def install_python(version: str, prefix: Path) -> Path:
    """Install Python from conda-forge unless *prefix* has it, and return the interpreter."""
    interpreter = prefix / "bin" / "python"
    if interpreter.exists():
        return interpreter
    conda = shutil.which("micromamba") or shutil.which("mamba") or shutil.which("conda")
    if conda is None:
        raise InstallError(f"Python {version} is required. Install it, or micromamba, mamba or conda.")
    print(f"Installing Python {version} from conda-forge", flush=True)
    options = ["--yes", "--prefix", str(prefix), "--override-channels", "--channel", "conda-forge"]
    command = [conda, "create", *options, f"python={version}", "pip"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        raise InstallError(f"Cannot install Python {version}:\n{result.stdout}{result.stderr}")
    return interpreter
