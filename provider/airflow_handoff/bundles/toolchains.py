"""Call the compiler of a Go or Rust project, or the packer of a Python project."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from airflow_handoff._platforms import get_host_platform, read_program_platform
from airflow_handoff.bundles.interpreters import PYTHON_VARIABLE
from airflow_handoff.bundles.metadata import rejected
from airflow_handoff.exceptions import BundleError
from airflow_handoff.sdk_path import python_sdk_path

_RUSTUP_COMMAND = "curl https://sh.rustup.rs -sSf | sh"
_INSTALL_ADVICE = {
    "go": "install Go 1.22 or later with `brew install go` or `sudo snap install go --classic`, or from "
    "https://go.dev/dl/",
    "cargo": f"install Rust with `{_RUSTUP_COMMAND}`",
    "rustc": f"install Rust with `{_RUSTUP_COMMAND}`",
}
#: The musl targets include their C library, so Rust's own linker can build them on any machine.
_RUST_TARGETS = {
    "linux/amd64": "x86_64-unknown-linux-musl",
    "linux/arm64": "aarch64-unknown-linux-musl",
}


def compile_go(project: Path, platform: str | None, scratch: Path) -> Path:
    """
    Build a Go project, and return the program.

    :param platform: Defaults to what Go is configured to build for.
    :param scratch: An empty directory.
    """
    variables = {"CGO_ENABLED": os.environ.get("CGO_ENABLED", "0")}
    if platform is not None:
        if platform not in _run_tool(["go", "tool", "dist", "list"], project).split():
            raise rejected(
                project, f"Go cannot build for {platform}; `go tool dist list` shows the platforms"
            )
        variables["GOOS"], variables["GOARCH"] = platform.split("/")
    command = ["go", "build", "-o", f"{scratch}{os.sep}"]
    if not (project / "go.sum").exists():  # The first starters did not list the SDK's dependencies.
        command.append("-mod=mod")
    _run_tool([*command, "."], project, variables)
    return next(scratch.iterdir())


def compile_rust(project: Path, platform: str | None, scratch: Path) -> Path:
    """Build a Rust project in Cargo's own directory. See :func:`compile_go`."""
    command = ["cargo", "build", "--release", "--message-format=json-render-diagnostics"]
    variables = {}
    if platform == get_host_platform():
        program = compile_rust(project, None, scratch)  # With --target, Cargo would not reuse this build.
        if read_program_platform(program) == platform:
            return program
        command += ["--target", _run_tool(["rustc", "--print", "host-tuple"], project).strip()]
    elif platform is not None:
        target = _find_rust_target(project, platform)
        command += ["--target", target]
        linker_variable = f"CARGO_TARGET_{target.upper().replace('-', '_')}_LINKER"
        variables[linker_variable] = os.environ.get(linker_variable, "rust-lld")
    output = _run_tool(command, project, variables)
    messages = [json.loads(line) for line in output.split("\n") if line.startswith('{"reason"')]
    programs = {
        Path(message["target"]["src_path"]).resolve(): Path(message["executable"])
        for message in messages
        if message.get("executable")
    }
    if len(programs) == 1:
        return next(iter(programs.values()))
    if main_program := programs.get((project / "src" / "main.rs").resolve()):
        return main_program
    reason = f"Cargo built {len(programs)} programs, and none from src/main.rs; use `handoff bundle pack`"
    raise rejected(project, reason)


def _find_rust_target(project: Path, platform: str) -> str:
    if platform not in _RUST_TARGETS:
        raise rejected(
            project,
            f"Rust programs can be built for {' and '.join(_RUST_TARGETS)}; for {platform}, set "
            "CARGO_BUILD_TARGET and omit --platform",
        )
    target = _RUST_TARGETS[platform]
    libraries = _run_tool(["rustc", "--print", "target-libdir", "--target", target], project).strip()
    if not Path(libraries).is_dir():
        raise rejected(project, f"Rust's target for {platform} is missing; run `rustup target add {target}`")
    return target


def pack_python(project: Path, python: str, scratch: Path) -> Path:
    """Import a Python project with an interpreter, as a worker does, and return its bundle."""
    if shutil.which(python) is None:
        raise rejected(project, f"`{python}` was not found; correct {PYTHON_VARIABLE}")
    bundle = scratch / re.sub(r"\W", "_", project.resolve().name)
    given_folders = filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))
    search_path = os.pathsep.join([str(python_sdk_path()), *given_folders])
    command = [python, "-m", "airflow_handoff_sdk.pack", str(project.resolve()), "-o", str(bundle)]
    try:
        _run_tool(command, scratch, {"PYTHONPATH": search_path})
    except BundleError as error:
        raise rejected(project, f"{error.reason}. {PYTHON_VARIABLE} selects another interpreter") from error
    return bundle


def _run_tool(command: Sequence[str], project: Path, variables: Mapping[str, str] | None = None) -> str:
    """Return the standard output of a command. Its progress and errors go to the terminal."""
    tool = command[0]
    if shutil.which(tool) is None:
        raise rejected(project, f"`{tool}` was not found; {_INSTALL_ADVICE.get(tool, 'install it')}")
    environment = {**os.environ, **(variables or {})}
    process = subprocess.run(  # noqa: S603  # The user's own toolchain.
        command, cwd=project, env=environment, stdout=subprocess.PIPE, check=False
    )
    if process.returncode:
        raise rejected(project, f"`{tool}` exited with code {process.returncode}, so no bundle was changed")
    return os.fsdecode(process.stdout)
