"""
Compare Handoff's coordinators with Airflow's: ``make bench-language``.

Both run the same programs alternately, and the medians are compared. On a busy machine, use ``--judge best``
to compare the best runs instead. The exit code is 1 if a target is missed. A complete run is saved in
``results/language.json``.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import statistics
import subprocess
import sys
import tempfile
from importlib.metadata import version
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import describe_machine, save_results  # noqa: E402
from benchmarks.language_sides import SIDES, make_bundles  # noqa: E402

HERE = Path(__file__).parent
XCOM_SHAPES = ("rows", "records", "string")
SCENARIOS = ("launch", "trips", "logs", *XCOM_SHAPES, "bundles", "tail")
#: Seconds from the end of a process to the end of its task.
TAIL = {"p99": 0.5, "max": 1.0}
#: For each measurement: its unit, any target ratio of Handoff to Airflow, and whether lower is better.
RATIOS = {
    "launch": ("s from the call to the first request", 1.0, True),
    "logs": ("log lines/s", 1.5, False),
    "trips": ("round trips/s", 0.95, False),
    "rows_time": ("CPU s to pull and push 100,000 rows", 1.0, True),
    "rows_memory": ("MB peak to pull and push 100,000 rows", 1.0, True),
    "records_time": ("CPU s to pull and push 100,000 rows with nulls, decimals and dates", 1.0, True),
    "records_memory": ("MB peak to pull and push 100,000 rows with nulls, decimals and dates", 1.0, True),
    "string_memory": ("MB peak to pull and push a 100 MB string", None, True),
    "bundles_index": ("s to find one of 2,000 bundles, with the index", 0.15, True),
    "bundles_cold": ("s to find one of 2,000 bundles, without the index", 1.1, True),
}


def run_scenario(*arguments: Any, **environment: str) -> Any:
    """Run one measurement in a separate process."""
    done = subprocess.run(
        [sys.executable, str(HERE / "language_sides.py"), *map(str, arguments)],
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        raise SystemExit(f"{arguments}: {done.stderr[-3000:]}")
    return json.loads(done.stdout.splitlines()[-1])


def measure(pairs: int, folder: Path, only: list[str]) -> dict[str, dict[str, list[float]]]:
    """Run the selected scenarios, or all of them."""
    found: dict[str, dict[str, list[float]]] = {}
    for name in SCENARIOS:
        is_selected = not only or name in only or (name in XCOM_SHAPES and "memory" in only)
        if not is_selected:
            continue
        print(f"Measuring {name}", file=sys.stderr)
        if name in XCOM_SHAPES:
            found |= measure_xcom(min(pairs, 3), folder, name)
        elif name == "bundles":
            found |= measure_bundles(pairs, folder)
        elif name == "tail":
            found[name] = run_scenario(name, 100)
        elif name == "logs":
            found[name] = run_scenario(name, pairs)
        else:  # The two sides are so close that fewer pairs cannot tell them apart.
            found[name] = run_scenario(name, 3 * pairs)
    return found


def list_alternating_runs(pairs: int) -> list[tuple[int, str]]:
    """Return the pair number and side of each run, alternating the side that goes first."""
    return [(number, which) for number in range(pairs) for which in (SIDES if number % 2 else SIDES[::-1])]


def measure_xcom(pairs: int, folder: Path, shape: str) -> dict[str, dict[str, list[float]]]:
    """Measure the transfer of a large XCom, with a new process for each run."""
    run_scenario("write_xcom", shape, folder)
    runs = [(which, run_scenario("xcom", which, folder)) for _, which in list_alternating_runs(pairs)]
    return {
        f"{shape}_{metric}": {which: [run[metric] for name, run in runs if name == which] for which in SIDES}
        for metric in ("time", "memory")
        if f"{shape}_{metric}" in RATIOS
    }


def measure_bundles(pairs: int, folder: Path) -> dict[str, dict[str, list[float]]]:
    """Measure bundle lookup with and without a cached index."""
    root = folder / "bundles"
    root.mkdir()
    make_bundles(root, 2000)
    run_scenario("bundles", "ours", root, XDG_CACHE_HOME=str(folder / "cache"))
    found: dict[str, dict[str, list[float]]] = {}
    for name in ("bundles_index", "bundles_cold"):
        found[name] = {which: [] for which in SIDES}
        for number, which in list_alternating_runs(pairs):
            cache = folder / (f"cache_{number}" if name == "bundles_cold" else "cache")
            found[name][which].append(run_scenario("bundles", which, root, XDG_CACHE_HOME=str(cache)))
    return found


def compute_quantile(values: list[float], share: float) -> float:
    """Return the quantile for a share between 0 and 1."""
    ordered = sorted(values)
    return ordered[max(int(len(ordered) * share) - 1, 0)]


def compare(found: dict[str, dict[str, list[float]]], by: str = "median") -> list[dict[str, Any]]:
    """Compare the measurements with their targets."""
    figures = []
    for name, values in found.items():
        figure: dict[str, Any] = {"name": name, "pairs": len(values["ours"])}
        if name == "tail":
            figure["unit"] = "s from the end of the process to the end of the task"
            for which in SIDES:
                figure[which] = {
                    "median": round(statistics.median(values[which]), 4),
                    "p99": round(compute_quantile(values[which], 0.99), 4),
                    "max": round(max(values[which]), 4),
                }
            figure["bar"] = TAIL
            figure["met"] = all(figure["ours"][key] <= bar for key, bar in TAIL.items())
        else:
            unit, bar, less = RATIOS[name]
            pick = statistics.median if by == "median" else min if less else max
            picked = {which: pick(values[which]) for which in SIDES}
            ratio = picked["ours"] / picked["stock"]
            figure |= {"unit": unit, **{which: float(f"{value:.4g}") for which, value in picked.items()}}
            figure |= {"ratio": round(ratio, 3), "compared": by, "bar": "", "met": True}
            if bar is not None:
                figure["bar"] = f"{'<=' if less else '>='} {bar}"
                figure["met"] = ratio <= bar if less else ratio >= bar
        figures.append(figure)
    return figures


def format_figure(figure: dict[str, Any]) -> str:
    """Format one result for the terminal."""
    status = "ok  " if figure["met"] else "MISS"
    if figure["name"] == "tail":
        sides = "; ".join(
            f"{which} p99 {figure[which]['p99']:.3f} s, max {figure[which]['max']:.3f} s" for which in SIDES
        )
        bars = f"p99 {TAIL['p99']} s, max {TAIL['max']} s"
        return f"{status} tail: {figure['pairs']} tasks, {figure['unit']}: {sides} (targets {bars})"
    return (
        f"{status} {figure['name']}: Handoff {figure['ours']}, Airflow {figure['stock']} "
        f"{figure['unit']}; ratio {figure['ratio']} (target {figure['bar'] or 'none'}), "
        f"{figure['pairs']} pairs"
    )


def read_versions() -> dict[str, str]:
    """Return the versions of the measured software."""
    names = ("apache-airflow-core", "apache-airflow-task-sdk", "msgpack", "psutil")
    return {"python": platform.python_version(), **{name: version(name) for name in names}}


def main() -> int:
    """Run the benchmarks, and save the results of a complete run."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=20, help="tripled for launch and trips (default: 20)")
    parser.add_argument("--judge", choices=("median", "best"), default="median", help="(default: median)")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    parser.add_argument(
        "only", nargs="*", help="launch, tail, logs, trips, memory (or rows, records, string), bundles"
    )
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        os.environ.setdefault("AIRFLOW_HOME", name)
        figures = compare(measure(options.pairs, Path(name), options.only), options.judge)
    result = {"machine": describe_machine(), "versions": read_versions(), "figures": figures}
    if not options.only:
        save_results("language", result)
    print(json.dumps(result, indent=2) if options.json else "\n".join(map(format_figure, figures)))
    return 0 if all(figure["met"] for figure in figures) else 1


if __name__ == "__main__":
    sys.exit(main())
