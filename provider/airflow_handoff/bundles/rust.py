"""Find and build the programs of a Cargo package or workspace, as ``cargo metadata`` describes them."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from airflow_handoff._utils.platforms import get_host_platform, read_program_platform
from airflow_handoff.bundles.metadata import rejected
from airflow_handoff.bundles.toolchains import ProgressReporter, run_tool, select_program
from airflow_handoff.exceptions import BundleError

_SDK_PACKAGE = "airflow-handoff-sdk"
#: The musl targets include their C library, so Rust's own linker can build them on any machine.
_STATIC_TARGETS = {
    "linux/amd64": "x86_64-unknown-linux-musl",
    "linux/arm64": "aarch64-unknown-linux-musl",
}


def find_program(directory: Path, name: str | None, _platform: str | None) -> RustProgram:
    """Return the main program of a package, the only one of a workspace, or the one with this name."""
    workspace = json.loads(run_tool(["cargo", "metadata", "--no-deps", "--format-version=1"], directory))
    programs = [
        RustProgram(directory, package, target)
        for package in workspace["packages"]
        for target in package["targets"]
        if "bin" in target["kind"] and package["name"] != _SDK_PACKAGE
    ]
    own_programs = [program for program in programs if program.package_folder.samefile(directory)]
    if name is None:
        default_ids = workspace.get("workspace_default_members", ())
        candidates = own_programs or [program for program in programs if program.package["id"] in default_ids]
        preferences = (
            [
                program
                for program in own_programs
                if program.source == program.package_folder / "src" / "main.rs"
            ],
            [program for program in own_programs if program.name == program.package.get("default_run")],
            [program for program in candidates if not program.target.get("required-features")],
            candidates,
        )
        programs = next(filter(None, preferences), programs)
    elif any(program.name == name for program in own_programs):
        programs = own_programs
    return select_program(directory, programs, name)


@dataclass(frozen=True)
class RustProgram:
    """A binary target. See :class:`~airflow_handoff.bundles.toolchains.Program`.

    :param project: The directory that the user has named.
    :param package: The description of its package by ``cargo metadata``.
    """

    project: Path
    package: Mapping[str, Any]
    target: Mapping[str, Any]

    @property
    def name(self) -> str:
        """The name of the target."""
        return str(self.target["name"])

    @property
    def source(self) -> Path:
        """The root of its crate."""
        return Path(self.target["src_path"])

    @property
    def package_folder(self) -> Path:
        """The folder of its ``Cargo.toml``."""
        return Path(self.package["manifest_path"]).parent

    def compile(self, platform: str | None, scratch: Path, report_progress: ProgressReporter) -> Path:
        """Build it in Cargo's own directory. For a Linux *platform*, it is static if Rust has that target."""
        if platform is None:
            return self._build()
        if platform != get_host_platform():
            return self._build_static(platform)
        if platform not in _STATIC_TARGETS:
            return self.compile_for_host(scratch)
        try:
            return self._build_static(platform)
        except BundleError as error:
            program = self.compile_for_host(scratch)
            if b"/ld-" in program.read_bytes()[:4096]:  # It names a dynamic loader.
                cause = "the static build failed; crates with C code need musl-gcc"
                cause = cause if self._has_target(_STATIC_TARGETS[platform]) else error.reason
                report_progress(f"Warning: the workers need this machine's C library, because {cause}")
            return program

    def compile_for_host(self, scratch: Path) -> Path:
        """Build it for this machine, even if Cargo is configured for another."""
        program = self._build()  # With --target, Cargo would not reuse this build.
        if read_program_platform(program) == get_host_platform():
            return program
        return self._build(run_tool(["rustc", "--print", "host-tuple"], self.project).strip())

    def _build_static(self, platform: str) -> Path:
        if platform not in _STATIC_TARGETS:
            raise rejected(
                self.project,
                f"Rust programs can be built for {' and '.join(_STATIC_TARGETS)}; for {platform}, set "
                "CARGO_BUILD_TARGET and omit --platform",
            )
        target = _STATIC_TARGETS[platform]
        if not self._has_target(target):
            raise rejected(
                self.project, f"Rust's target for {platform} is missing; run `rustup target add {target}`"
            )
        linker_variable = f"CARGO_TARGET_{target.upper().replace('-', '_')}_LINKER"
        return self._build(target, {linker_variable: os.environ.get(linker_variable, "rust-lld")})

    def _has_target(self, target: str) -> bool:
        return Path(
            run_tool(["rustc", "--print", "target-libdir", "--target", target], self.project).strip()
        ).is_dir()

    def _build(self, target: str | None = None, variables: Mapping[str, str] | None = None) -> Path:
        command = ["cargo", "build", "--release", "--message-format=json-render-diagnostics"]
        command += ["--manifest-path", self.package["manifest_path"], "--bin", self.name]
        command += ["--target", target] if target else []
        output = run_tool(command, self.project, variables)
        messages = [json.loads(line) for line in output.split("\n") if line.startswith('{"reason"')]
        return next(Path(message["executable"]) for message in messages if message.get("executable"))

    def find_sdk_folder(self) -> Path | None:
        """Return the path of the dependency on the SDK."""
        paths = (entry.get("path") for entry in self.package["dependencies"] if entry["name"] == _SDK_PACKAGE)
        return next(map(Path, filter(None, paths)), None)

    def list_upgrade_commands(self) -> list[str]:
        """Return nothing, because the next build updates the lock file."""
        return []
