"""Handoff's SDKs on a running Airflow."""

from __future__ import annotations

import os
import re
import shutil
import sys
from pathlib import Path
from typing import Any

import pytest
from tests.system.coordinator_settings import OLDEST_PYTHON, README_ROOT, SDKS
from tests.system.languages import run, tool
from tests.system.sdk_programs import RUST, build_rust

pytestmark = pytest.mark.since("3.3")

STATES = {
    "succeed": "success",
    "fail": "failed",
    "skip": "skipped",
    "remove": "failed",
    "retry": "success",
    "reschedule": "success",
    "defer": "success",
    "ask": "success",
    "listed": "success",
    **{("doubled", number): "success" for number in range(3)},
    "emit": "success",
    "everything": "success",
    "emit_alias": "success",
    "reach": "success",
    "interview": "success",
    "defer_then_ask": "success",
    "unanswered": "success",
}

#: What the tasks return.
VALUES = {
    "succeed": ["written by the task", {"page": 3}, [1, 2]],
    "retry": [2, None],
    "reschedule": [1, 1],
    "defer": [[1, 2], True],
    "ask": ["yes", {"reason": "tested"}, "admin"],
    "interview": ["blue", "yes"],
    "defer_then_ask": [[7], True, "yes"],
    "unanswered": "nobody answered",
    "reach": [[8, 9, 1], [5, None], [1, 1, 0, 0], None],
    "everything": [3, ["db.example", {"a": 1}], "gone", {"rows": 3}, [3]],
}
ASKING = dict.fromkeys(("ask", "interview", "defer_then_ask"), "awaiting_input")


def blocks(language, kind):
    """Return the README's code blocks of a kind."""
    text = (SDKS / language / "README.md").read_text()
    return re.findall(rf"^```{kind}[^\n]*\n(.*?)^```", text, re.DOTALL | re.MULTILINE)


def build_readme_python() -> None:
    """Write the tasks of the Python README, and pack them in each of the three forms."""
    README_ROOT.mkdir(parents=True, exist_ok=True)
    tasks = next(block for block in blocks("python", "python") if '@task("numbers"' in block)
    work = README_ROOT / "work"
    run(["git", "init", "--quiet", work], README_ROOT)  # The checkout ignores it, so pack would refuse it.
    shutil.rmtree(README_ROOT / "bundles", ignore_errors=True)
    shutil.rmtree(README_ROOT / "executables", ignore_errors=True)
    (README_ROOT / "module.py").write_text(tasks.replace('"numbers"', '"readme_module"'))
    # As the README says it: the file name decides the form.
    for dag_id, folder, name in (
        ("readme_script", "bundles", "script.py"),
        ("readme_archive", "bundles", "archive.pyz"),
        ("readme_footer", "bundles", "footer"),
        ("readme_executable", "executables", "executable"),
    ):
        source = work / dag_id
        source.mkdir(parents=True, exist_ok=True)
        (source / "tasks.py").write_text(tasks.replace('"numbers"', f'"{dag_id}"'))
        (source / "__main__.py").write_text("import tasks\n")
        (README_ROOT / folder).mkdir(exist_ok=True)
        packed = source if name.endswith(".pyz") else source / "tasks.py"
        pack = [OLDEST_PYTHON[0], "-m", "airflow_handoff_sdk.pack", packed, "-o", README_ROOT / folder / name]
        run(pack, work, PYTHONPATH=str(SDKS / "python" / "src"))


def build_readme_rust() -> None:
    """Follow the Rust README: its files, its build and its commands."""
    crate = README_ROOT / "rust"
    (crate / "src").mkdir(parents=True, exist_ok=True)
    (crate / ".cargo").mkdir(exist_ok=True)
    package, config = blocks("rust", "toml")
    # `cargo new` writes the head; the SDK is the one of this checkout.
    head = '[package]\nname = "numbers"\nversion = "0.1.0"\nedition = "2024"\n\n'
    (crate / "Cargo.toml").write_text(head + package.replace('"sdk"', f'"{RUST}"'))
    about = run([tool("rustc"), "-vV"], crate)
    host = re.search(r"^host: (.*)$", about, re.MULTILINE)[1]
    (crate / ".cargo" / "config.toml").write_text(config.replace("x86_64-unknown-linux-gnu", host))
    (crate / "src" / "main.rs").write_text(blocks("rust", "rust")[0].replace('"numbers"', '"readme_static"'))
    commands = blocks("rust", "shell")[0]
    shutil.rmtree(README_ROOT / "static", ignore_errors=True)
    commands = commands.replace("/opt/airflow/bundles", str(README_ROOT / "static"))
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    run(["bash", "-ec", commands], crate, CARGO_TARGET_DIR=str(RUST / "target"), PATH=path)


@pytest.mark.parametrize(
    "language",
    [
        pytest.param("python", marks=pytest.mark.run("sdks_python", conf={"limit": 8}, until=ASKING)),
        pytest.param(
            "rust",
            marks=pytest.mark.run("sdks_rust", conf={"limit": 8}, until=ASKING, build=build_rust),
        ),
    ],
)
def test_everything_a_task_can_do(run: Any, language: str) -> None:
    """Covers all eight states, consecutive questions, resumes, requested retries and stored data."""
    question = next(q for q in run.hitl() if q["task_instance"]["task_id"] == "ask")
    assert (question["subject"], question["options"]) == ("Publish?", ["yes", "no"])
    for task_id, option, data in (
        ("ask", "yes", {"reason": "tested"}),
        ("interview", "blue", None),
        ("defer_then_ask", "yes", None),
    ):
        answer = run.answer(task_id, option, data)
        assert answer.status_code == 200, answer.text
    # Until the second question opens, the first shows as already answered.
    run.stack.until("the second question", lambda: run.answer("interview", "yes").status_code == 200, every=2)
    run.wait_tasks(STATES, timeout=300)
    assert {name: run.xcom(name) for name in VALUES} == VALUES
    assert [run.xcom("doubled", map_index=n) for n in range(3)] == [2, 4, 6]
    events = run.stack.get("assets/events", source_dag_id=run.dag_id)["asset_events"]
    made = [(event["uri"], event["extra"].get("rows")) for event in events]
    assert made == [(f"x-report://sdks/{language}", 3), (f"x-report://sdks/{language}", 4)]
    log = run.task_log("succeed")
    # The interpreter is the oldest of the machine, which has nothing installed.
    running = f"running in Python {OLDEST_PYTHON[1]}." if language == "python" else "running in Rust"
    reported = ["before the task is known", running, "after the task has ended"]
    assert sorted(reported, key=log.index) == reported
    assert "the first try never works" in run.task_log("retry", 1)
    assert "Skipped. no new files" in run.task_log("skip")
    assert "No function is registered" in run.task_log("remove")
    assert "too early" in run.task_log("everything", 1)
    assert "the policy says so" in run.task_log("everything", 2)
    log = run.task_log("everything", 3)
    assert "the password is ***" in log
    assert "correct-horse-battery" not in log
    assert "above its threshold" in log
    assert "below its threshold" not in log


FORMS = {
    **dict.fromkeys(("module", "script", "archive", "footer", "executable"), build_readme_python),
    "static": build_readme_rust,
}


@pytest.mark.full
@pytest.mark.parametrize(
    "form",
    [
        pytest.param(form, marks=pytest.mark.run(f"readme_{form}", build=build))
        for form, build in FORMS.items()
    ],
)
def test_the_way_of_the_readmes(run: Any, form: str) -> None:
    """The files, commands and Dags that the READMEs show lead to the results that they promise."""
    run.wait_tasks({"double": "success"}, timeout=240)
    assert run.xcom("double") == [2, 4, 6]
    assert "doubling" in run.task_log("double")
    if form == "static":
        # A statically linked ELF file.
        assert b"/ld-linux" not in (README_ROOT / "static" / "numbers").read_bytes()
