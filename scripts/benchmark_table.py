"""Render ``benchmarks/results`` as the tables in the docs. ``generate_docs.py`` calls this module."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

RESULTS = Path(__file__).resolve().parents[1] / "benchmarks" / "results"
STANDARD = "standard"
#: The beginning of each row that the manual shows.
HEADLINES = (
    "A plain approval and the next task",
    "Eight such pairs in one run",
    "One such pair on Celery, with preloading",
    "One such pair on Celery, without preloading",
    "`@task.approval` and the next task",
    "Parsing a Dag file with one approval",
    "Answer to downstream start, new request | 3.4",
    "Answer to completion, 200 tasks | 3.1",
    "Triggerer CPU over 120 s, 1000 pending | 3.2",
    "Inbox: CPU time, 5,000 pending",
    "Filtered page of 20,000 rows",
    "Two approvals of 10,000 rows (frame)",
    "XLSX export of 100,002 rows: CPU time",
    "History search of 50,000 requests, all dates: CPU time",
    "A Go stub task in a Dag of 1,000 tasks",
    "Launch to first request",
    "Parsing a Dag that does not use Handoff",
    "Invariant violations",
)


def render_row(
    name: str, airflow: str, unit: str, value: float, peer: tuple[str, float] | None = None, target: str = ""
) -> str:
    """Return a table row, marked if it misses its target.

    :param peer: The name and value of the baseline.
    :param target: A comparison such as ``<= 0.6``. It applies to the ratio, or to *value* without a baseline.
    """

    def format_amount(number: float) -> str:
        return f"{number:{',.0f' if number >= 100 else '.3g'}} {unit}".strip()

    ratio = value / peer[1] if peer and peer[1] else None
    if target:
        operator, limit = target.split()
        compared = value if ratio is None else ratio
        met = compared <= float(limit) if operator == "<=" else compared >= float(limit)
        target = f"{'≤' if operator == '<=' else '≥'} {limit if peer else format_amount(float(limit))}"
        target += "" if met else " **missed**"
    baseline = f"{format_amount(peer[1])} ({peer[0]})" if peer else ""
    cells = (name, airflow, format_amount(value), baseline, "" if ratio is None else f"{ratio:.2f}", target)
    return f"| {' | '.join(cells)} |"


def render_approval_rows(results: Any) -> Iterator[str]:
    """Yield the rows for the CPU time of an approval."""
    airflow = results["airflow"]
    for key, name, target in (
        ("runs", "A plain approval and the next task", "<= 1.12"),
        ("runs_of_eight", "Eight such pairs in one run", ""),
        ("celery", "One such pair on Celery, with preloading", ""),
        ("celery_without_preloading", "One such pair on Celery, without preloading", ""),
        ("runs_with_result", "`@task.approval` and the next task", "<= 0.9"),
    ):
        seconds, peer = results[key]["handoff"]["total"], (STANDARD, results[key]["standard"]["total"])
        yield render_row(f"{name}: CPU time", airflow, "s", seconds, peer, target)
    for key, name in (("parsing", "one approval"), ("parsing_result", "`@task.approval`")):
        milliseconds, peer = results[key]["handoff"], (STANDARD, results[key]["standard"])
        yield render_row(f"Parsing a Dag file with {name}: CPU time", airflow, "ms", milliseconds, peer)


def render_stub_task_rows(results: Any) -> Iterator[str]:
    """Yield the rows for the CPU time of a whole stub task."""
    for size, seconds in results["sizes"].items():
        name = f"A Go stub task in a Dag of {int(size):,} tasks: CPU time"
        peer = ("Airflow", seconds["airflow"]["total"])
        yield render_row(name, results["airflow"], "s", seconds["handoff"]["total"], peer, "<= 1.05")


def render_answers_rows(result: Any) -> Iterator[str]:
    """Yield the rows for answer latency and reliability."""
    count, airflow = result["count"], result["airflow"]
    handoff, standard = result.get("handoff"), result.get("standard")
    match result["part"]:
        case "batch":
            name = f"Bulk answer to {count} requests, slowest of {len(result['seconds'])}"
            yield render_row(name, airflow, "s", max(result["seconds"]), target="<= 1")
        case "policy":
            name, medians = f"Answer to completion with a policy, {count} tasks", result["median_s"]
            yield render_row(name, airflow, "s", medians["policy"], ("no policy", medians["plain"]), "<= 1.1")
        case "resume":
            name = f"Answer to completion, {count} tasks"
            yield render_row(name, airflow, "s", handoff["median_s"], (STANDARD, standard["median_s"]))
        case "settle":
            name = f"Immediate answers lost out of {count}, {result['executor']}"
            refused = count - handoff["got_200"]  # Handoff must accept every answer.
            yield render_row(
                name, airflow, "", handoff["lost"] + refused, (STANDARD, standard["lost"]), "<= 0"
            )
        case "standalone":
            name = f"Tasks not resumed out of {count}, concurrent answers on SQLite"
            peer = (STANDARD, count - standard["resumed"])
            yield render_row(name, airflow, "", count - handoff["resumed"], peer, "<= 0")
        case "woken":
            peer = ("a suspended task", result["ordinary_median_s"])
            yield render_row(
                "Answer to a task that waits for a slot", airflow, "s", result["median_s"], peer, "<= 2"
            )
        case "crowd":
            name = f"{count} simultaneous votes: CPU time of the API server"
            yield render_row(name, airflow, "s", handoff["cpu_s"])
            name = f"{count} simultaneous votes until all are counted"
            yield render_row(name, airflow, "s", handoff["seconds"])
        case "votes":
            yield render_row(
                "Eight simultaneous votes until all are counted", airflow, "s", result["median_s"]
            )


def render_hitl_rows(figure: Any) -> Iterator[str]:
    """Yield one row for triggerer load or resume latency."""
    name = figure["name"][0].upper() + figure["name"][1:]
    baseline = {"Maximum": "documented limit", "Fallback": "one core"}.get(name.split()[0], STANDARD)
    peer = (baseline, figure["standard"])
    yield render_row(name, figure["airflow"], figure["unit"], figure["handoff"], peer, f"<= {figure['bar']}")


def render_inbox_rows(results: Any) -> Iterator[str]:
    """Yield the row for the inbox."""
    slowest = max(seconds for page in results["seconds"].values() for seconds in page.values())
    name = f"Slowest inbox response, {results['rows']:,} pending"
    yield render_row(name, results["airflow"], "s", slowest, target=f"<= {results['bar_seconds']}")


def render_files_rows(results: Any) -> Iterator[str]:
    """Yield the rows for attachments in S3."""
    airflow = results["airflow"]
    for size, stored in results["bytes_per_scan"].items():
        name = f"A scan of {int(size) // 1000:,} KB: its rows in the database"
        peer = ("without `files_path`", stored["database"] / 1000)
        yield render_row(name, airflow, "KB", stored["store"] / 1000, peer)
    frozen = results["frozen"]
    name = "Slowest unrelated call while 50 pages load from a frozen store"
    yield render_row(name, airflow, "s", frozen["scans"], ("no attachments", frozen["plain"]))
    delay = frozen["scans"] - frozen["plain"]
    yield render_row("The difference between these two", airflow, "s", delay, target="<= 5")
    name = "Failed downloads out of 30 at once, from a store that takes 0.5 s"
    yield render_row(name, airflow, "", results["slow"]["failed"], target="<= 0")


def render_uploads_rows(results: Any) -> Iterator[str]:
    """Yield the rows for uploads to each store."""
    airflow = results["airflow"]
    for store, figures in {"a directory": results["directory"], "S3": results["s3"]}.items():
        peer = ("hashing and storing it", figures["direct_cpu_ms"])
        yield render_row(
            f"Uploading 25 MB to {store}: CPU time", airflow, "ms", figures["cpu_ms"], peer, "<= 2"
        )
        delay = figures["busy_call_s"] - figures["idle_call_s"]
        yield render_row("Delay of an unrelated call during ten of them", airflow, "s", delay, target="<= 1")
    seconds, memory = (
        max(results[store][name] for store in ("directory", "s3")) for name in ("refusal_s", "refusal_mb")
    )
    yield render_row("Refusing a body of 2 GB", airflow, "s", seconds, target="<= 1")
    yield render_row("Growth of the peak memory meanwhile", airflow, "MB", memory, target="<= 50")


def render_table_page_rows(results: Any) -> Iterator[str]:
    """Yield the rows for a filtered page of a table."""
    peer = ("plain request", results["filtered"]["plain"])
    for rows, limit in ((2_000, 4), (20_000, 12)):
        name = f"Filtered page of {rows:,} rows with sums: CPU time"
        yield render_row(name, results["airflow"], "ms", results["filtered"][str(rows)], peer, f"<= {limit}")
    name = "First view of 20,000 rows in an API server process: CPU time"
    yield render_row(name, results["airflow"], "ms", results["first_view"]["20000"], peer)


def render_table_release_rows(results: Any) -> Iterator[str]:
    """Yield the rows for asking about a table, counting two votes and releasing it."""
    for kind, seconds in results["ratio"].items():
        name = f"Two approvals of 10,000 rows ({kind}): CPU time"
        yield render_row(
            name, "3.4", "s", seconds["approved"], ("two plain tasks", seconds["plain"]), "<= 2.5"
        )
    for kind, sizes in results["scaling"].items():
        for key, what, unit in (("seconds", "CPU time", "s"), ("memory", "memory", "MB")):
            name = f"Two approvals of 20,000 rows ({kind}), in the task: {what}"
            yield render_row(
                name, "3.4", unit, sizes["20000"][key], ("2,000 rows", sizes["2000"][key]), "<= 12"
            )
    limit = results["limit"]
    name = f"Two approvals of {limit['size']} MB of rows, in the task"
    yield render_row(f"{name}: CPU time", "3.4", "s", limit["seconds"])
    yield render_row(f"{name}: memory", "3.4", "MB", limit["memory"])


def render_check_rows(results: Any) -> Iterator[str]:
    """Yield the rows for ``handoff check``."""
    names = {
        "files": "100 Dag files",
        "parallel": "1,000 tasks with 100 parallel approvals",
        "sequence": "1,000 tasks with 100 approvals in sequence",
    }
    for key, name in names.items():
        peer = ("DagBag", results[key]["dagbag"])
        yield render_row(f"Checking {name}: CPU time", "3.4", "s", results[key]["check"], peer, "<= 1.5")


def render_export_rows(results: Any) -> Iterator[str]:
    """Yield the rows for the XLSX export and the history search."""
    airflow = results["airflow"]
    for result in results["exports"]:
        name = f"XLSX export of {result['rows']:,} rows"
        peer = ("XlsxWriter", result["xlsxwriter"])
        target = f"<= {results['export_target']}"
        yield render_row(
            f"{name}: CPU time", airflow, "s", result["api_server"] + result["database"], peer, target
        )
        idle = ("before", result["idle_memory"])
        yield render_row(f"{name}: API server peak memory", airflow, "MB", result["peak_memory"], idle)
    if latency := results.get("latency"):
        name = f"Slowest unrelated API request during an export (idle server: {latency['idle']:.3g} s)"
        yield render_row(name, airflow, "s", latency["busy"], target=f"<= {latency['target']}")
    peer = ("Airflow's search", results["airflow_search"])
    target = f"<= {results['search_target']}"
    name = "History search of 50,000 requests, all dates: CPU time"
    yield render_row(name, airflow, "s", results["search_all"], peer, target)
    if seconds := results.get("search_two_words"):
        yield render_row("The same for two words that match one request", airflow, "s", seconds, peer, target)


def render_backlog_rows(results: Any) -> Iterator[str]:
    """Yield the rows for a user who works through 5,000 pending requests."""
    rows = {
        "inbox": ("Inbox", "airflow", "Airflow's list", "<= 1.25"),
        "inbox_after_votes": (
            "Inbox after 2,000 own votes",
            "airflow_after_votes",
            "Airflow's list",
            "<= 1.0",
        ),
        "step": ("Review step", "step_small", "50 pending", "<= 2.3"),
        "one_dag_step": ("Review step in one Dag", "one_dag_step_small", "50 pending", "<= 2.3"),
    }
    for key, (name, peer, peer_name, target) in rows.items():
        titles = {
            "total": f"{name}: CPU time, 5,000 pending",
            "without_full_collections": "The same without full garbage collections",
        }
        for kind, title in titles.items():
            yield render_row(title, "3.4", "s", results[kind][key], (peer_name, results[kind][peer]), target)


def render_scale_rows(results: Any) -> Iterator[str]:
    """Yield the rows for a large database."""
    yield from render_backlog_rows(results["backlog"])
    lists = {
        "inbox": ("Inbox", "airflow", "Airflow's list"),
        "first_page": ("First page of `handoff pending`", "inbox", "inbox"),
        "history": ("History", "airflow_history", "Airflow's list"),
    }
    for size, result in results["sizes"].items():
        suffix = f", {int(size):,} pending"
        for key, (name, peer, peer_name) in lists.items():
            if (key, size) == ("inbox", "5000"):  # The backlog has this row.
                continue
            yield render_row(f"{name}: CPU time{suffix}", "3.4", "s", result[key], (peer_name, result[peer]))
        yield render_row(f"All of `handoff pending`: CPU time{suffix}", "3.4", "s", result["pending"])
        yield render_row(
            f"`handoff audit`, {result['answers']:,} answers: CPU time", "3.4", "s", result["audit"]
        )
        yield render_row(f"Delegation: CPU time{suffix}", "3.4", "s", result["delegation"])
        yield render_row(f"API server peak memory{suffix}", "3.4", "MB", result["memory"])


def render_language_rows(results: Any) -> Iterator[str]:
    """Yield the rows for the coordinators."""
    labels = {
        "launch": ("Launch to first request", "s"),
        "logs": ("Log lines per second", ""),
        "trips": ("Round trips per second", ""),
        "tail": ("Process exit to task completion, p99", "s"),
        "rows_time": ("XCom of 100,000 rows, CPU time", "s"),
        "rows_memory": ("XCom of 100,000 rows, peak memory", "MB"),
        "records_time": ("XCom of 100,000 rows with decimals and dates, CPU time", "s"),
        "records_memory": ("XCom of 100,000 rows with decimals and dates, peak memory", "MB"),
        "string_memory": ("XCom of a 100 MB string, peak memory", "MB"),
        "bundles_index": ("Finding one of 2,000 bundles, indexed", "s"),
        "bundles_cold": ("Finding one of 2,000 bundles, not indexed", "s"),
    }
    airflow = results["versions"]["apache-airflow-core"].rpartition(".")[0]
    for figure in results["figures"]:
        name, unit = labels[figure["name"]]
        if figure["name"] == "tail":
            yield render_row(name, airflow, unit, figure["ours"]["p99"], ("Airflow", figure["stock"]["p99"]))
        else:
            yield render_row(name, airflow, unit, figure["ours"], ("Airflow", figure["stock"]), figure["bar"])


def render_sdks_rows(results: Any) -> Iterator[str]:
    """Yield the rows for the SDKs."""
    launch, trips = results["launch_ms"], results["round_trips_per_second"]
    yield render_row(
        "Rust launch, static", "", "ms", launch["rust"], ("static C", launch["c-static"]), "<= 1.2"
    )
    yield render_row("Rust round trips per second", "", "", trips["rust"], ("C", trips["c-static"]), ">= 0.8")
    libraries = {"rust": "rmp-serde", "go": "vmihailenco/msgpack"}
    payloads = {"rows": "100,000 flat rows", "orders": "20,000 nested orders"}
    for key, times in results["codec_cpu_ms"].items():
        (language, action, payload), (low, high) = key.split("_"), times["range"]
        name = f"{language.title()}: {action} {payloads[payload]}, CPU (ratios {low:.2f} to {high:.2f})"
        yield render_row(name, "", "ms", times["sdk"], (libraries[language], times["library"]), "<= 1.3")
    yield render_row("Python launch", "", "ms", launch["python"], ("no SDK", launch["bare-python"]), "<= 1.3")
    name, peer = "Python round trips per second", ("no SDK", trips["bare-python"])
    yield render_row(name, "", "", trips["python"], peer, ">= 0.7")
    yield render_row(f"{name}, without `msgpack`", "", "", trips["python-alone"], peer, ">= 0.5")
    yield render_row(
        "Conformance suite, Rust target", "", "s", results["conformance_seconds"], target="<= 60"
    )


def render_native_dags_rows(results: Any) -> Iterator[str]:
    """Yield the rows for parsing native Dags."""
    figures = results["beyond one Dag"]
    for key, what, unit in (("seconds", "time", "s"), ("mb", "peak memory", "MB")):
        name, peer = f"Parsing 99 additional Rust Dags: {what}", ("Python", figures[f"python {key}"])
        yield render_row(name, "3.4", unit, figures[f"rust {key}"], peer, "<= 0.5")


def get_latest_result(results: Any) -> tuple[str, Any]:
    """Return the latest Airflow version that has a result, and that result."""
    return [(key, value) for key, value in results.items() if key[0].isdigit()][-1]


def render_taskflow_rows(results: Any) -> Iterator[str]:
    """Yield the rows for the decorators and the test fixture."""
    airflow, result = get_latest_result(results["parsing"])
    peer = ("no decorators", result["without_s"])
    yield render_row(
        "Parsing a Dag that does not use Handoff", airflow, "s", result["with_s"], peer, "<= 1.05"
    )
    airflow, result = get_latest_result(results["tests"])
    yield render_row("30 tests with the `human` fixture", airflow, "s", result["tests_s"], target="<= 60")


def render_chaos_rows(results: Any) -> Iterator[str]:
    """Yield the rows for fault injection."""
    faults = dict(results["faults"])
    tasks, restarts = faults.pop("task process"), faults.pop("database")
    name = (
        f"Invariant violations in {sum(results['runs'].values())} runs, with {tasks} task process kills, "
        f"{sum(faults.values())} component kills and {restarts} database restarts"
    )
    yield render_row(name, "3.4", "", len(results["violations"]), target="<= 0")
    yield render_row("Orphaned processes afterwards", "3.4", "", len(results["orphans"]), target="<= 0")


def split_results(name: str, results: Any) -> list[Any]:
    """Return the parts of a results file that are measured separately, each with its own version."""
    if name == "answers":
        return list(results)
    if name == "hitl":
        return sorted(results["figures"], key=lambda figure: (figure["name"], figure["airflow"]))
    return [results]


def render_table() -> str:
    """Return the table, with one section per results file."""
    lines = [
        "| Measurement | Airflow | Handoff | Baseline | Ratio | Target | Measured with |",
        "|---|---|---|---|---|---|---|",
    ]
    sections = {
        "approval": render_approval_rows,
        "answers": render_answers_rows,
        "hitl": render_hitl_rows,
        "inbox": render_inbox_rows,
        "files": render_files_rows,
        "uploads": render_uploads_rows,
        "table_page": render_table_page_rows,
        "table_release": render_table_release_rows,
        "check": render_check_rows,
        "export": render_export_rows,
        "scale": render_scale_rows,
        "language": render_language_rows,
        "stub_task": render_stub_task_rows,
        "sdks": render_sdks_rows,
        "native_dags": render_native_dags_rows,
        "taskflow": render_taskflow_rows,
        "chaos": render_chaos_rows,
    }
    for name, render_rows in sections.items():
        results = json.loads((RESULTS / f"{name}.json").read_text(encoding="utf-8"))
        machine = f" ({results['machine']})" if "machine" in results else ""
        target = "chaos" if name == "chaos" else f"bench-{name.replace('_', '-')}"
        lines.append(f"| **`make {target}`**{machine} | | | | | | |")
        for part in split_results(name, results):
            lines += [f"{row} {part['measured_with']} |" for row in render_rows(part)]
    return "\n".join(lines) + "\n"


def render_headlines() -> str:
    """Return the rows of :data:`HEADLINES`, without the column of targets."""
    heading, rule, *rows = render_table().splitlines()
    chosen = [next(line for line in rows if line.startswith(f"| {name}")) for name in HEADLINES]
    lines = []
    for line in (heading, rule, *chosen):
        figures, _target, version, _ = line.rsplit("|", 3)
        lines.append(f"{figures}|{version}|\n")
    return "".join(lines)
