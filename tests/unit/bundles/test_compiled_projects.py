"""Go and Rust starters that have grown, in ``handoff bundle build`` and ``handoff init``."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner
from tests.tools import require_tools

from airflow_handoff._utils.platforms import get_host_platform
from airflow_handoff._utils.sdk_path import sdk_sources
from airflow_handoff.bundles import rust
from airflow_handoff.bundles.sdk_copies import read_sdk_version
from airflow_handoff.cli import handoff

pytestmark = pytest.mark.slow

WITH_CGO = """package factor

// int factor(void);
import "C"

func Get() float64 { return float64(C.factor()) }
"""
WITHOUT_CGO = "//go:build !cgo\n\npackage factor\n\nfunc Get() float64 { return 0 }\n"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    """An empty working directory. Rust projects share their build directory with other tests."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(
        "CARGO_TARGET_DIR", os.environ.get("CARGO_TARGET_DIR", str(sdk_sources("rust") / "target"))
    )
    monkeypatch.delenv("CGO_ENABLED", raising=False)


def run_handoff(command, code=0):
    """Run the command in this process, and return its output."""
    result = CliRunner().invoke(handoff, command.split(), catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result.output


def create_project(language, name="shop"):
    """Write a starter."""
    require_tools("cargo" if language == "rust" else "go")
    return run_handoff(f"init {language} {name}")


def write(name, text):
    """Write a file and its folders."""
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def test_go_programs_in_cmd_build_from_the_root_and_from_their_folders():
    """The bundles stay where the coordinator expects them."""
    create_project("go")
    source = Path("shop/main.go").read_text()
    write("shop/cmd/shop/run.go", source)
    for name in ("main.go", "main_test.go"):
        Path("shop", name).unlink()
    write("shop/e2e/shop_test.go", "package main\n")  # Tests alone are no program.
    assert "only to Python" in run_handoff("bundle build shop --exclude e2e", 2)
    assert "shop/bundles/shop:" in run_handoff("bundle build shop")
    assert source.encode() in Path("shop/bundles/shop").read_bytes()

    write("shop/cmd/refunds/main.go", source.replace('"shop"', '"refunds"'))
    assert "refunds (cmd/refunds/main.go), shop (cmd/shop/run.go)" in run_handoff("bundle build shop", 2)
    assert "did you mean 'refunds'" in run_handoff("bundle build shop --program refund", 2)
    assert "shop/bundles/refunds:" in run_handoff("bundle build shop/cmd/refunds")


@pytest.mark.full
@pytest.mark.parametrize("has_stub", [False, True])
def test_a_go_package_with_c_code_is_built_with_cgo(monkeypatch, tmp_path, has_stub):
    """Like SQLite's driver, it may also compile without cgo, to code that does not work."""
    create_project("go")
    require_tools("gcc")
    write("shop/factor/factor.go", WITH_CGO)
    write("shop/factor/factor.c", "int factor(void) { return 3; }\n")
    write(
        "shop/check.go",
        'package main\n\nimport "tasks/shop/factor"\n\nfunc init() { _ = 1 / int(factor.Get()) }\n',
    )
    if has_stub:
        write("shop/factor/stub.go", WITHOUT_CGO)
    assert "CGO_ENABLED=1 for tasks/shop/factor" in run_handoff("bundle build shop")
    assert "tasks/shop/factor needs cgo; set CC" in run_handoff("bundle build shop --platform linux/s390x", 2)

    write("go.env", "CGO_ENABLED=1\n")
    monkeypatch.setenv("GOENV", str(tmp_path / "go.env"))
    assert "Warning" not in run_handoff("bundle build shop")
    monkeypatch.setenv("CGO_ENABLED", "0")
    assert "without cgo, which tasks/shop/factor can use" in run_handoff("bundle build shop", 2)


@pytest.mark.parametrize("language", ["go", pytest.param("rust", marks=pytest.mark.full)])
def test_projects_of_a_workspace_share_the_sdk(language):
    """Projects that were created apart get the steps to do so."""
    create_project(language, "early")
    create_project(language, "apart")
    names = ["early", "late", "apart"]

    def write_workspace(members):
        if language == "go":
            write("go.work", "go 1.27\n" + "".join(f"use ./{name}\n" for name in members))
        else:
            write("Cargo.toml", f'[workspace]\nresolver = "3"\nmembers = {members}\n')

    write_workspace(names)
    assert "shares the workspace's copy of the SDK, ../apart/sdk" in create_project(language, "late")
    assert not Path("late/sdk").exists()
    file, path = re.search(
        r"in (\S+), change its path to (\S+)", run_handoff("bundle build late", 2)
    ).groups()
    Path(file).write_text(Path(file).read_text().replace("./sdk", path))
    assert "late/bundles/late:" in run_handoff("bundle build late")
    assert "several programs" in run_handoff("bundle build", 2)
    assert "with the Dags early" in run_handoff("bundle build --program early")


@pytest.mark.parametrize(
    ("language", "file"), [("go", "version.go"), pytest.param("rust", "Cargo.toml", marks=pytest.mark.full)]
)
def test_the_printed_commands_upgrade_an_old_copy(language, file):
    """The Go project is vendored, and in a workspace whose version of Go is too old for the new copy."""
    create_project(language)
    path = Path("shop/sdk", file)
    path.write_text(path.read_text().replace(f'"{read_sdk_version(language)}"', '"0.1.0"', 1))
    if language == "go":
        for module in ("shop/sdk", "shop"):
            subprocess.run(["go", "mod", "edit", "-go=1.26"], cwd=module, check=True)
        subprocess.run(["go", "mod", "vendor"], cwd="shop", check=True)
        write("go.work", "go 1.26\nuse ./shop\n")
    (line,) = [line for line in run_handoff("bundle build shop").splitlines() if "Warning" in line]
    assert f"version 0.1.0 of the SDK, but Handoff has {read_sdk_version(language)}" in line
    search_path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    subprocess.run(["bash", "-c", line.split("`")[1]], env=os.environ | {"PATH": search_path}, check=True)
    assert "Warning" not in run_handoff("bundle build shop")


@pytest.mark.full
def test_a_second_rust_program_is_selected_by_name_and_a_missing_static_target_is_a_warning(monkeypatch):
    """``src/main.rs`` stays the default."""
    require_tools("cargo")
    run_handoff(f"init rust shop --sdk {sdk_sources('rust')}")
    Path("shop/src/bin").mkdir()
    shutil.copy("shop/src/main.rs", "shop/src/bin/refunds.rs")
    assert "bundles/refunds:" in run_handoff("bundle build shop --program refunds")
    monkeypatch.setitem(rust._STATIC_TARGETS, get_host_platform(), "mips-unknown-linux-musl")
    output = run_handoff(f"bundle build shop --platform {get_host_platform()}")
    assert "bundles/shop:" in output
    assert "rustup target add mips-unknown-linux-musl" in output or sys.platform != "linux"
