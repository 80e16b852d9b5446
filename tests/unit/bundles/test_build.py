"""``handoff bundle build``, and the errors for programs that were deployed without it."""

from __future__ import annotations

import json
import os

import pytest
from click.testing import CliRunner
from tests.tools import require_tools

from airflow_handoff._scaffold.starter import write_starter
from airflow_handoff._utils.platforms import get_host_platform, read_program_platform
from airflow_handoff._utils.sdk_path import sdk_sources
from airflow_handoff.bundles import rust
from airflow_handoff.bundles.index import BundleIndex, BundleNotFound
from airflow_handoff.bundles.readers import read_executable
from airflow_handoff.cli import handoff

SOURCES = {"go": "main.go", "rust": "src/main.rs", "python": "main.py"}
RISCV_PROGRAM = b"\x7fELF\x02\x01\x01".ljust(16, b"\0") + b"\x02\0\xf3\0" + bytes(100)


def run_handoff(*arguments):
    """Run the command in this process."""
    return CliRunner().invoke(handoff, list(map(str, arguments)))


@pytest.fixture
def create_project(tmp_path, monkeypatch):
    """A function that writes a starter. It shares the compiled SDK with other tests."""
    target = os.environ.get("CARGO_TARGET_DIR", sdk_sources("rust") / "target")
    monkeypatch.setenv("CARGO_TARGET_DIR", str(target))

    def create(language, *, native_dag=False):
        sdk = None
        if language != "python":
            require_tools("cargo" if language == "rust" else language)
            sdk = str(sdk_sources(language))
        write_starter(language, tmp_path / "my-sales", sdk=sdk, native_dag=native_dag)
        return tmp_path / "my-sales"

    return create


@pytest.mark.slow
@pytest.mark.parametrize("language", ["go", "python", pytest.param("rust", marks=pytest.mark.full)])
def test_edit_replaces_the_bundle_unless_the_build_fails(create_project, language):
    """The bundle of a native Dag is in ``dags``, and ``handoff run`` can pass arguments to it."""
    project = create_project(language, native_dag=True)
    source = project / SOURCES[language]
    bundle = project / "dags" / "my_sales"
    assert run_handoff("bundle", "build", project).exit_code == 0
    source.write_text(source.read_text().replace("my_sales", "orders"))
    assert json.loads(run_handoff("bundle", "build", project, "--json").stdout)["dags"] == ["orders"]
    assert source.read_bytes() in bundle.read_bytes()
    assert run_handoff("bundle", "verify", bundle).exit_code == 0

    source.write_text("this is no program")
    assert run_handoff("bundle", "build", project).exit_code == 2
    assert list(bundle.parent.iterdir()) == [bundle]
    result = run_handoff("run", "--task", "orders.total", "--arg", "rows=[1, 2]", "--", bundle)
    assert "XCom return_value: 3" in result.output


@pytest.mark.full
def test_go_project_builds_for_another_platform(create_project):
    """The manifest comes from a second build."""
    result = run_handoff("bundle", "build", create_project("go"), "--platform", "Darwin/aarch64", "--json")
    built = json.loads(result.stdout)
    assert (built["platform"], built["dags"]) == ("darwin/arm64", ["my_sales"])


@pytest.mark.slow
def test_missing_rust_target_is_named_with_its_command(create_project, monkeypatch):
    """Nothing is compiled."""
    monkeypatch.setitem(rust._STATIC_TARGETS, "linux/mips", "mips-unknown-linux-musl")
    result = run_handoff("bundle", "build", create_project("rust"), "--platform", "linux/mips")
    assert "rustup target add mips-unknown-linux-musl" in result.output


@pytest.mark.parametrize(
    ("file", "advice"), [("go.mod", "install go"), ("Cargo.toml", "rustup"), ("notes", "handoff init")]
)
def test_missing_toolchain_or_project_gets_advice(tmp_path, monkeypatch, file, advice):
    """The exit code is 2."""
    (tmp_path / file).touch()
    monkeypatch.setenv("PATH", "")
    result = run_handoff("bundle", "build", tmp_path)
    assert result.exit_code == 2
    assert advice in result.output


def test_output_never_replaces_a_source_file(create_project):
    """A directory gets the bundle under its usual name."""
    project = create_project("python")
    assert "not a bundle" in run_handoff("bundle", "build", project, "-o", project / "dag.py").output
    assert run_handoff("bundle", "build", project, "-o", f"{project}/deployed/").exit_code == 0
    assert read_executable(project / "deployed" / "my_sales").metadata.dags["my_sales"].tasks == ("double",)


def test_second_bundle_of_a_dag_gets_a_warning(create_project):
    """A Python bundle is named after its folder, which can be renamed."""
    project = create_project("python")
    assert "Warning" not in run_handoff("bundle", "build", project).output
    renamed = project.rename(project.with_name("copy"))
    assert "my_sales has the same Dag" in run_handoff("bundle", "build", renamed).output
    assert run_handoff("bundle", "list", renamed / "bundles").output.count("CONFLICT") == 1


@pytest.mark.parametrize(
    ("header", "platform"),
    [
        (RISCV_PROGRAM, "linux/riscv64"),
        (b"\xcf\xfa\xed\xfe\x0c\0\0\x01" + bytes(20), "darwin/arm64"),
        (b"MZ" + bytes(58) + b"\x40\0\0\0PE\0\0\x64\x86", "windows/amd64"),
        (b"#!/bin/sh\nexec /opt/acme/sales\n", None),
        (b"\x7fELF", None),
    ],
    ids=["elf", "mach-o", "pe", "script", "truncated"],
)
def test_platform_is_read_from_the_header(tmp_path, header, platform):
    """A script has no platform."""
    (tmp_path / "program").write_bytes(header)
    assert read_program_platform(tmp_path / "program") == platform


def test_program_for_another_platform_names_both(tmp_path):
    """Tasks and the doctor start programs in the same way."""
    program = tmp_path / "sales"
    program.write_bytes(b"\xcf\xfa\xed\xfe\x12\0\0\x01" + bytes(100))
    program.chmod(0o755)
    output = run_handoff("run", "--task", "sales.load", "--", program).output
    assert f"built for darwin/unknown, but this machine is {get_host_platform()}" in output


def test_unpacked_program_is_named(tmp_path):
    """Libraries and other files are not reported as unpacked programs."""
    for name in ("sales", "libsales.so.1"):
        (tmp_path / name).write_bytes(RISCV_PROGRAM)
    (tmp_path / "notes").write_text("no program")
    with pytest.raises(BundleNotFound) as raised:
        BundleIndex([tmp_path], read_executable, "executable").find("orders")
    for message in (str(raised.value), run_handoff("bundle", "list", tmp_path).output):
        assert f"{tmp_path}/sales: " in message
        assert message.count("handoff bundle build") == 1


def test_init_names_the_sdk_only_once(tmp_path):
    """The output does not list the dozens of files in the copy of the SDK."""
    assert run_handoff("init", "go", tmp_path / "sales").output.count("sales/sdk") == 1


@pytest.mark.slow
def test_build_reports_an_ignored_name_and_a_cycle(create_project, capfd):
    """The name causes only a warning, because the file can be renamed when it is deployed."""
    project = create_project("go", native_dag=True)
    result = run_handoff("bundle", "build", project, "--output", project / "sales-1.2")
    assert result.exit_code == 0
    assert "Airflow ignores" in result.stderr

    source = project / SOURCES["go"]
    source.write_text(source.read_text().replace("os.Exit(", "rows.After(approved)\n\tos.Exit("))
    assert run_handoff("bundle", "build", project).exit_code == 2
    assert "cycle" in capfd.readouterr().err
