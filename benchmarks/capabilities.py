"""Measure the pre-commit hooks: ``make bench-capabilities``.

The start of each hook is compared with ``python -c "import pydantic, yaml, click"``. Rendering 50
manifests with evidence must take at most 0.5 CPU seconds per format.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from airflow_handoff.capabilities.checks import check_manifest
from airflow_handoff.capabilities.config import MatrixTarget, SdkSource
from airflow_handoff.capabilities.dimensions import load_known_dimensions
from airflow_handoff.capabilities.evidence import Evidence, Proof, write_evidence_beside
from airflow_handoff.capabilities.project import Project, read_subject

MANIFESTS = 50
RENDER_LIMIT = 0.5
BASE = "import pydantic, yaml, click"
HOOK = "from airflow_handoff.capabilities.hook import {0}; {0}()"


def main(rounds: int = 21) -> int:
    """Print the results, and return 1 if a target is missed."""
    with tempfile.TemporaryDirectory() as folder:
        sources = write_manifests(Path(folder))
        first = str(sources[0].manifest)
        runs = {
            "import pydantic, yaml, click": [BASE],
            "handoff-capabilities --help": [HOOK.format("capabilities_hook"), "--help"],
            "handoff-matrix --help": [HOOK.format("matrix_hook"), "--help"],
            "handoff-capabilities FILE": [HOOK.format("capabilities_hook"), first],
            "handoff-matrix FILE": [HOOK.format("matrix_hook"), first],
        }
        times = measure_starts(runs, folder, rounds)
        base = statistics.median(times["import pydantic, yaml, click"])
        print(f"{'start':32} median ms   ratio")
        for name, taken in times.items():
            median = statistics.median(taken)
            print(f"{name:32} {median * 1000:9.0f}   {median / base:.2f}")
        good = measure_rendering(sources)
    return 0 if good else 1


def write_manifests(folder: Path) -> list[SdkSource]:
    """Write 50 manifests with notes and evidence."""
    sources = []
    for number in range(MANIFESTS):
        lines = [f"sdk: sdk{number}", "min_airflow_version: '3.3'", "supervisor_schema_version: '2026-06-16'"]
        for section in ("states", "capabilities"):
            lines.append(f"{section}:")
            for name in load_known_dimensions().list_section_names(section):
                lines += [f"  {name}:", "    supported: true", "    since: '3.3'", "    sdk_version: 1.0.0"]
                lines.append(f"    note: 'note | {number} of *{name}*'")
        manifest = folder / f"sdk{number}" / "capabilities.yaml"
        manifest.parent.mkdir()
        manifest.write_text("\n".join(lines) + "\n")
        proofs = {
            name: Proof((f"cases/{name}/a", f"cases/{name}/b")) for name in load_known_dimensions().by_name
        }
        write_evidence_beside(manifest, Evidence(f"sdk{number}", "1.0.0", "2026-06-16", "benchmark", proofs))
        sources.append(SdkSource(manifest))
    return sources


def measure_starts(runs: dict[str, list[str]], folder: str, rounds: int) -> dict[str, list[float]]:
    """Run the programs alternately, so that background load affects them equally."""
    # The first round compiles bytecode, as an installation would, and is not counted.
    env = {key: value for key, value in os.environ.items() if key != "PYTHONDONTWRITEBYTECODE"}
    env["PYTHONPYCACHEPREFIX"] = str(Path(folder) / "compiled")
    times: dict[str, list[float]] = {name: [] for name in runs}
    for number in range(rounds + 1):
        for name, arguments in runs.items():
            started = time.perf_counter()
            command = [sys.executable, "-c", *arguments]
            subprocess.run(command, cwd=folder, env=env, capture_output=True, check=False)
            if number:
                times[name].append(time.perf_counter() - started)
    return times


def measure_rendering(sources: list[SdkSource]) -> bool:
    """Print how long fifty manifests take, step by step."""
    started = time.process_time()
    findings = [
        finding
        for source in sources
        for finding in check_manifest(read_subject(source), require_evidence=True)
    ]
    checked = time.process_time()
    project = Project(tuple(sources))
    assert len(project.sdks) == MANIFESTS
    assert not findings
    read = time.process_time()
    print(f"\n{MANIFESTS} manifests (limit {RENDER_LIMIT} s)")
    print(f"{'read and checked, with evidence':32} {checked - started:9.3f} s")
    print(f"{'read and joined with evidence':32} {read - checked:9.3f} s")
    good = True
    for form in ("md", "rst", "html", "json"):
        began = time.process_time()
        target = MatrixTarget(Path(f"matrix.{form}"), form)
        whole = project.build_file_renderer(target)
        if whole:
            size = len(whole())
        else:
            section = project.build_region_renderer(target)
            size = len(section("matrix")) + sum(len(section(f"sdk {entry.sdk}")) for entry in project.sdks)
        taken = time.process_time() - began
        good &= taken + (read - checked) <= RENDER_LIMIT
        print(f"{f'matrix and each table as {form}':32} {taken:9.3f} s   {size / 1e6:.2f} MB")
    return good


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
