"""Compare the API server's CPU time for a filtered table with sums and for a plain request, on PostgreSQL.

::

    python benchmarks/table_page.py [--version 3.1]
"""

from __future__ import annotations

import argparse
import html
import itertools
import re
import statistics
import sys
from collections.abc import Callable
from pathlib import Path

import httpx

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import measure_cpu_seconds, save_results  # noqa: E402
from dev.stack import NEWEST, VERSIONS, Stack  # noqa: E402

PAGE = "/handoff/answer?dag_id=table_pages&run_id=run&task_id={}"
SIZES, ROUNDS = (2_000, 20_000), 5


def prepare_filtering(client: httpx.Client, rows: int) -> Callable[[], object]:
    """Open a table, and return a function that submits its form with a new filter each time."""
    path = PAGE.format(f"rows_{rows}")
    page = client.get(path).raise_for_status().text
    form = page[page.index('<form id="answer"') :].partition("</form>")[0]
    hidden = re.findall(r'<input type="hidden" name="([\w-]+)" value="([^"]*)"', form)
    cells = re.findall(r'<input type="\w+" value="([^"]*)" id="(c-[\d-]+)"', form)
    fields = {name: html.unescape(value) for name, value in (*hidden, *(cell[::-1] for cell in cells))}
    # The user has one unsent change, and filters by the supplier and the amount.
    fields |= {"c-0-5": "1.00", "f-1": "gmbh", "go": "apply"}
    limits = itertools.cycle(range(100, 500))

    def submit() -> None:
        text = client.post(path, data=fields | {"f-6": str(next(limits))}).raise_for_status().text
        assert re.search(r"1.100 of [\d,]+", text), "the page must be full"
        assert text.count('class="sum"') == 3

    return submit


def main() -> None:
    """Open the requests, measure them in turns, and save the medians."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--version", default=NEWEST, choices=VERSIONS)
    version = parser.parse_args().version
    dags = ROOT / "benchmarks" / "table_page_dags"
    with Stack(version, dags, database="postgresql", verbose=print) as stack:
        stack.wait_settled("table_pages", stack.trigger("table_pages", run_id="run"))
        client, pids = stack.client("alice"), [stack.pids["api-server"]]
        actions: dict[str, Callable[[], object]] = {
            "plain": lambda: client.get(PAGE.format("plain")).raise_for_status()
        }
        actions["plain"]()
        first_view = {}
        for rows in SIZES:

            def open_table(rows: int = rows) -> None:
                actions[str(rows)] = prepare_filtering(client, rows)

            first_view[str(rows)] = round(1000 * measure_cpu_seconds(pids, open_table, seconds=0), 1)
        rounds = [[measure_cpu_seconds(pids, action) for action in actions.values()] for _ in range(ROUNDS)]
        medians = [round(1000 * statistics.median(times), 1) for times in zip(*rounds, strict=True)]
    found = {"filtered": dict(zip(actions, medians, strict=True)), "first_view": first_view}
    print(f"CPU milliseconds: {found}")
    save_results("table_page", {"airflow": version, **found})


if __name__ == "__main__":
    main()
