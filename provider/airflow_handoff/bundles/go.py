"""Find and build the programs of a Go module or workspace, as ``go list`` describes them."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from airflow_handoff._utils.platforms import get_host_platform
from airflow_handoff.bundles.metadata import rejected
from airflow_handoff.bundles.toolchains import ProgressReporter, run_tool, select_program
from airflow_handoff.exceptions import BundleError

_SDK_MODULE = "airflowhandoff"
_PACKAGE_FIELDS = "-json=Dir,ImportPath,Name,Standard,GoFiles,CgoFiles,CFiles,Module"


def find_program(directory: Path, name: str | None, platform: str | None) -> GoProgram:
    """Return the main package in a directory, or else the only one below it, or the one with this name."""
    settings = json.loads(run_tool(["go", "env", "-json"], directory))
    patterns = ["./..."]
    if settings["GOMOD"] in ("", os.devnull):
        if settings["GOWORK"] in ("", "off"):
            raise rejected(directory, "is not in a Go module; create one with `handoff init go`")
        folders = run_tool(["go", "list", "-m", "-f", "{{.Dir}}"], directory).splitlines()
        patterns = [f"{folder}/..." for folder in folders]
    variables = {"CGO_ENABLED": "1", **_select_platform(directory, platform)}
    packages = _list_packages(directory, ["-find", *_list_flags(settings), *patterns], variables)
    programs = [GoProgram(directory, package, settings) for package in packages if _is_program(package)]
    own_programs = [program for program in programs if program.folder.samefile(directory) and name is None]
    if not programs and any(directory.glob("*.go")):  # Go then explains what is wrong with the files.
        run_tool(["go", "vet", *_list_flags(settings), "."], directory)
    return select_program(directory, own_programs or programs, name)


def _is_program(package: Mapping[str, Any]) -> bool:
    if package.get("Name") != "main" or package.get("Module", {}).get("Path") == _SDK_MODULE:
        return False
    return bool(package.get("GoFiles") or package.get("CgoFiles"))  # It may have only tests.


@dataclass(frozen=True)
class GoProgram:
    """A main package. See :class:`~airflow_handoff.bundles.toolchains.Program`.

    :param directory: The directory that the user has named.
    :param package: Its description by ``go list``.
    :param settings: The output of ``go env``.
    """

    directory: Path
    package: Mapping[str, Any]
    settings: Mapping[str, str]

    @property
    def folder(self) -> Path:
        """The folder of the package."""
        return Path(self.package["Dir"])

    @property
    def name(self) -> str:
        """The last part of its import path, without a major version."""
        return re.sub(r"/v\d+$", "", self.package["ImportPath"]).rpartition("/")[2]

    @property
    def project(self) -> Path:
        """The folder of its module."""
        module = Path(self.package["Module"]["Dir"])
        return self.directory if module.samefile(self.directory) else module

    @cached_property
    def source(self) -> Path:
        """``main.go``, or else the file with the function ``main``."""
        files = [
            self.folder / name
            for name in (*self.package.get("GoFiles", ()), *self.package.get("CgoFiles", ()))
        ]
        named = (file for file in files if file.name == "main.go")
        defining = (file for file in files if b"func main(" in file.read_bytes())
        return next(named, None) or next(defining, self.folder / "main.go")

    def compile(self, platform: str | None, scratch: Path, report_progress: ProgressReporter) -> Path:
        """Build a static program, unless a package needs cgo or the user has enabled it."""
        variables = _select_platform(self.folder, platform)
        return self._compile_with(variables, scratch, report_progress)

    def compile_for_host(self, scratch: Path) -> Path:
        """Build it without a C compiler that is meant for the workers."""
        variables = {**_select_platform(self.folder, get_host_platform()), "CC": "", "CXX": ""}
        return self._compile_with(variables, scratch, lambda _: None)

    def _compile_with(self, variables: Mapping[str, str], scratch: Path, report: ProgressReporter) -> Path:
        setting = _read_cgo_setting(self.settings)
        cgo_packages = [] if setting == "1" else self._list_cgo_packages(variables)
        if not cgo_packages:
            return self._build(variables, scratch, cgo=setting or "0")
        names = ", ".join(package["ImportPath"] for package in cgo_packages)
        warning = f"Warning: built without cgo, which {names} can use; if a task fails, set CGO_ENABLED=1"
        if setting == "0":
            report(warning)
            return self._build(variables, scratch, cgo="0")
        if not self._has_stub_without_cgo(cgo_packages, variables):
            try:
                program = self._build(variables, scratch, cgo="0", is_quiet=True)
            except BundleError:
                pass
            else:
                report(warning)
                return program
        self._require_c_compiler(names, variables)
        report(
            f"Warning: built with CGO_ENABLED=1 for {names}, so the workers need a C library that is at "
            "least as new as this machine's"
        )
        return self._build(variables, scratch, cgo="1")

    def _list_dependencies(self, variables: Mapping[str, str], *, cgo: str) -> list[dict[str, Any]]:
        arguments = ["-deps", *_list_flags(self.settings), "."]
        packages = _list_packages(self.folder, arguments, {**variables, "CGO_ENABLED": cgo})
        return [package for package in packages if not package.get("Standard")]

    def _list_cgo_packages(self, variables: Mapping[str, str]) -> list[dict[str, Any]]:
        return [package for package in self._list_dependencies(variables, cgo="1") if package.get("CgoFiles")]

    def _has_stub_without_cgo(self, cgo_packages: list[dict[str, Any]], variables: Mapping[str, str]) -> bool:
        """Return whether a C library, such as SQLite, would be replaced by code that only returns errors."""
        libraries = {package["ImportPath"] for package in cgo_packages if package.get("CFiles")}
        return any(
            package["ImportPath"] in libraries for package in self._list_dependencies(variables, cgo="0")
        )

    def _require_c_compiler(self, names: str, variables: Mapping[str, str]) -> None:
        settings = json.loads(run_tool(["go", "env", "-json"], self.folder, variables))
        platform = f"{settings['GOOS']}/{settings['GOARCH']}"
        has_compiler = shutil.which(shlex.split(settings["CC"])[0]) is not None
        if not has_compiler or (platform != get_host_platform() and not os.environ.get("CC")):
            raise rejected(
                self.directory,
                f"{names} needs cgo; set CC to a C compiler for {platform}, or set CGO_ENABLED=0 to build "
                "without it",
            )

    def _build(
        self, variables: Mapping[str, str], scratch: Path, *, cgo: str, is_quiet: bool = False
    ) -> Path:
        command = ["go", "build", "-o", f"{scratch}{os.sep}", *_list_flags(self.settings), "."]
        run_tool(command, self.folder, {**variables, "CGO_ENABLED": cgo}, is_quiet=is_quiet)
        return next(scratch.iterdir())

    def find_sdk_folder(self) -> Path | None:
        """Return the folder by which the SDK's module is replaced."""
        modules = (package.get("Module", {}) for package in self._list_dependencies({}, cgo="1"))
        module = next((module for module in modules if module.get("Path") == _SDK_MODULE), None)
        if module is None:
            return None
        location = module.get("Replace", module)
        return Path(location["Dir"]) if location.get("Dir") and not location.get("Version") else None

    def list_upgrade_commands(self) -> list[str]:
        """Return the commands that update the module's requirements and its vendored copy."""
        module = Path(self.package["Module"]["Dir"])
        go = f"go -C {shlex.quote(os.path.relpath(module))}"
        commands = [f"{go} mod tidy"]
        if _is_in_workspace(self.settings):
            commands.append(f"{go} work use")  # The new SDK can require a later version of Go.
        if (module / "vendor").is_dir():
            commands.append(f"GOWORK=off {go} mod vendor")
        if _is_in_workspace(self.settings) and Path(self.settings["GOWORK"]).with_name("vendor").is_dir():
            commands.append(f"{go} work vendor")
        return commands


def _select_platform(directory: Path, platform: str | None) -> dict[str, str]:
    if platform is None:
        return {}
    if platform not in run_tool(["go", "tool", "dist", "list"], directory).split():
        raise rejected(directory, f"Go cannot build for {platform}; `go tool dist list` shows the platforms")
    return dict(zip(("GOOS", "GOARCH"), platform.split("/"), strict=True))


def _is_in_workspace(settings: Mapping[str, str]) -> bool:
    return settings["GOWORK"] not in ("", "off")


def _list_flags(settings: Mapping[str, str]) -> list[str]:
    """Return ``-mod=mod`` for a module without ``go.sum``. Early starters omit the SDK's dependencies."""
    module = Path(settings["GOMOD"]).parent
    is_complete = (module / "go.sum").exists() or (module / "vendor").is_dir()
    return [] if is_complete or _is_in_workspace(settings) else ["-mod=mod"]


def _read_cgo_setting(settings: Mapping[str, str]) -> str | None:
    """Return ``CGO_ENABLED`` if the user has set it, in the environment or with ``go env -w``."""
    file = Path(settings.get("GOENV", ""))
    is_written = file.is_file() and re.search(rb"^CGO_ENABLED=", file.read_bytes(), re.MULTILINE)
    return settings["CGO_ENABLED"] if is_written or os.environ.get("CGO_ENABLED") else None


def _list_packages(
    directory: Path, arguments: list[str], variables: Mapping[str, str]
) -> list[dict[str, Any]]:
    """Describe packages, including those with errors, which the build reports."""
    output = run_tool(["go", "list", "-e", _PACKAGE_FIELDS, *arguments], directory, variables)
    packages: list[dict[str, Any]] = json.loads("[{}]".format(output.replace("\n}\n{", "\n},\n{")))
    return packages
