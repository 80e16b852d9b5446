"""Compare the XLSX export with XlsxWriter, and the history search with Airflow's: ``make bench-export``.

The database is that of ``scale.py``: 50,000 requests of two years, each with two approvals.
"""

from __future__ import annotations

import argparse
import functools
import json
import statistics
import sys
import tempfile
import time
import zipfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import IO, Any
from xml.etree import ElementTree

import xlsxwriter

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.aged_database import add_runs  # noqa: E402
from benchmarks.common import describe_machine, measure_cpu_seconds, save_results  # noqa: E402
from benchmarks.scale import ANSWERED, DAYS, PAGES, ROUNDS, Server, seed_requests  # noqa: E402
from dev.services import Postgres  # noqa: E402
from dev.stack import Stack  # noqa: E402

EXPORT_TARGET = 2.5
SEARCH_TARGET = 3
SEARCHES = {
    "search_all": PAGES["search_all"],
    "search_two_words": "/handoff/history?text=invoice+31337&since=",
    "airflow_search": PAGES["airflow_search"],
}
#: The seconds that an unrelated request may take during an export.
LATENCY_TARGET = 1
#: The day from which spreadsheets count.
_EPOCH = datetime(1899, 12, 30)
Row = list[tuple[int, Any]]


def read_cells(file: IO[bytes]) -> Iterator[Row]:
    """Yield the column and the value of the cells in each row of the sheet Decisions."""
    with zipfile.ZipFile(file) as book, book.open("xl/worksheets/sheet1.xml") as sheet:
        for _, element in ElementTree.iterparse(sheet):
            if element.tag.endswith("}row"):
                yield [_read_cell(cell) for cell in element]
                element.clear()


def _read_cell(cell: ElementTree.Element) -> tuple[int, Any]:
    letters = reversed(cell.attrib["r"].rstrip("0123456789"))
    column = sum(26**place * (ord(letter) - ord("A") + 1) for place, letter in enumerate(letters)) - 1
    text = "".join(cell.itertext())
    if cell.get("t") == "inlineStr":
        return column, text
    return column, _EPOCH + timedelta(days=float(text)) if column == 0 else int(text)


def measure_xlsxwriter(rows: list[Row]) -> float:
    """Return the CPU time in which XlsxWriter writes these cells, with the export's options and formats."""
    began = time.process_time()
    with tempfile.TemporaryFile() as file, xlsxwriter.Workbook(file, {"constant_memory": True}) as book:
        sheet = book.add_worksheet()
        writers = {
            str: (sheet.write_string, book.add_format({"num_format": "@"})),
            int: (sheet.write_number, book.add_format({"num_format": "0"})),
            datetime: (sheet.write_datetime, book.add_format({"num_format": "yyyy-mm-dd hh:mm:ss"})),
        }
        for number, row in enumerate(rows):
            for column, value in row:
                write, style = writers[type(value)]
                write(number, column, value, style)
    return round(time.process_time() - began, 2)


def download_export(server: Server, days: int, file: IO[bytes]) -> None:
    """Save the History page's export of the last *days*."""
    since = datetime.now(UTC) - timedelta(days=days)
    url = f"/handoff/history/export?since={since:%Y-%m-%d}"
    with server.stack.client().stream("GET", url, timeout=None) as reply:
        file.writelines(reply.raise_for_status().iter_bytes())


def measure_export(server: Server, days: int) -> dict[str, Any]:
    """Export from the History page, and then write the same cells with XlsxWriter alone."""
    server.restart()
    idle_memory = server.read_peak_memory()
    with tempfile.TemporaryFile() as file:
        download = functools.partial(download_export, server, days, file)
        database = functools.partial(measure_cpu_seconds, [server.database_pid], download, 0)
        parts: list[float] = []
        api_server = measure_cpu_seconds(
            [server.stack.pids["api-server"]], lambda: parts.append(database()), 0
        )
        rows = list(read_cells(file))
    return {
        "rows": len(rows) - 1,
        "api_server": api_server,
        "database": parts[0],
        "xlsxwriter": measure_xlsxwriter(rows),
        "idle_memory": idle_memory,
        "peak_memory": server.read_peak_memory(),
    }


def measure_latency(server: Server, days: int) -> dict[str, float]:
    """Return the slowest of an unrelated API request during an export, and of as many on the idle server."""
    client = server.stack.client()

    def time_request() -> float:
        time.sleep(0.1)
        began = time.perf_counter()
        client.get("/api/v2/pools").raise_for_status()
        return round(time.perf_counter() - began, 3)

    time_request()  # The first one is slower.
    with tempfile.TemporaryFile() as file, ThreadPoolExecutor(1) as executor:
        export = executor.submit(download_export, server, days, file)
        busy = [time_request()]
        while not export.done():
            busy.append(time_request())
        export.result()
    return {"busy": max(busy), "idle": max(time_request() for _ in busy), "target": LATENCY_TARGET}


def measure_search(server: Server) -> dict[str, float]:
    """Search all dates for a missing word and for one request, alternately with Airflow's own search."""
    client = server.stack.client("alice")

    def load_page(name: str) -> None:
        client.get(SEARCHES[name]).raise_for_status()

    samples: dict[str, list[float]] = {name: [] for name in SEARCHES}
    for _ in range(ROUNDS):
        for name, values in samples.items():
            values.append(measure_cpu_seconds(server.pids, functools.partial(load_page, name)))
    return {name: round(statistics.mean(values), 3) for name, values in samples.items()}


def main() -> None:
    """Run the benchmark and save the results."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    dags = ROOT / "benchmarks" / "dags"
    with Postgres() as database:
        url = database.create("airflow")
        with Stack("3.4", dags, database=url, dag_files=["scale.py"], verbose=print) as stack:
            seed_requests(stack)
            server = Server(stack, int((database.home / "data" / "postmaster.pid").read_text().split()[0]))
            print(f"adding {ANSWERED:,} answered requests", flush=True)
            add_runs(url, "answered", range(ANSWERED), days=DAYS)
            results = {
                "machine": describe_machine(),
                "airflow": "3.4",
                "export_target": EXPORT_TARGET,
                "search_target": SEARCH_TARGET,
                "exports": [measure_export(server, days) for days in (DAYS // 10, DAYS + 1)],
                "latency": measure_latency(server, DAYS + 1),
                **measure_search(server),
            }
    print(json.dumps(results, indent=2))
    save_results("export", results)


if __name__ == "__main__":
    main()
