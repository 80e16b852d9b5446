"""Compare a request page's CPU time with another release: ``python -m benchmarks.request_page CHECKOUT``.

Both API servers use one PostgreSQL database, and take turns. Run ``make venv`` in the checkout first.
"""

from __future__ import annotations

import contextlib
import html
import re
import statistics
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

import httpx
from benchmarks.common import list_process_trees, read_cpu_seconds
from dev.processes import Component, find_free_port, kill_components
from dev.samples.texts import edit_words, write_report
from dev.stack import NEWEST, ROOT, Stack

DAGS = Path(__file__).parent / "request_page_dags"
LIMIT = 1.2
#: Release 0.9.0 does not compare texts.
TEXT_LIMIT = 2.0
#: Against a release that embeds the photo in its page.
PHOTO_LIMIT = 0.7
#: About 60 KB.
REPORT_WORDS = 12_400
ROUNDS = 7
PAGES_PER_ROUND = 20


def main(checkout: str) -> int:
    """Print the results, and return 1 if the limit is exceeded."""
    with (
        Stack(NEWEST, DAGS, database="postgresql", env={"PYTHONPATH": str(ROOT)}) as stack,
        start_baseline(stack, Path(checkout)) as baseline,
    ):
        plain_paths = open_plain_requests(stack)
        report = write_report(REPORT_WORDS, seed=1)
        texts = {"50_edits": edit_words(report, 50, seed=1), "rewritten": write_report(REPORT_WORDS, seed=2)}
        text_paths = open_corrected_texts(stack, texts)
        paths_without_target = open_corrected_texts(stack, {"2000_edits": edit_words(report, 2000, seed=1)})
        photo_path = open_photo(stack)
        for name in ("scheduler", "dag-processor"):
            stack.stop(name)
        plain_ratio = compare_pages(stack, baseline, plain_paths)
        text_ratio = compare_pages(stack, baseline, text_paths)
        compare_pages(stack, baseline, paths_without_target)
        photo_ratio = compare_pages(stack, baseline, {"1.9 MB photo": photo_path})
        print(f"The photo's page has {len(stack.client().get(photo_path).content):,} bytes.")
        baseline_page = stack.client().get(baseline[0] + photo_path).raise_for_status()
    photo_limit = LIMIT if list_image_urls(baseline_page) else PHOTO_LIMIT
    return 0 if plain_ratio <= LIMIT and text_ratio <= TEXT_LIMIT and photo_ratio <= photo_limit else 1


@contextlib.contextmanager
def start_baseline(stack: Stack, checkout: Path) -> Iterator[tuple[str, int]]:
    """Start the API server of another checkout, and yield its URL and its process ID."""
    port = find_free_port()
    airflow = checkout / f".venv-{NEWEST}/bin/airflow"
    command = [str(airflow), "api-server", "--host", "127.0.0.1", "--port", str(port)]
    server = Component("baseline", command, env=stack.env, log=stack.home / "baseline.log", cwd=stack.home)
    url = f"http://127.0.0.1:{port}"

    def is_listening() -> bool:
        with contextlib.suppress(httpx.TransportError):
            return httpx.get(f"{url}/api/v2/version", trust_env=False).is_success
        return False

    try:
        stack.until("the baseline's API server", is_listening, timeout=300)
        yield url, server.pid
    finally:
        kill_components([server])


def open_plain_requests(stack: Stack) -> dict[str, str]:
    """Return the pages of the first and the third request of each Dag, by name."""
    paths = {}
    for dag_id in ("release", "large_release"):
        stack.trigger(dag_id, run_id="first")
        stack.trigger(dag_id, run_id="third")
        for task_id, option in (("region", "EU"), ("notes", "OK")):
            stack.wait_tasks(dag_id, "third", {task_id: stack.suspended_state}, timeout=300)
            stack.answer(dag_id, "third", task_id, option).raise_for_status()
        for run_id, task_id in (("first", "region"), ("third", "approve")):
            stack.wait_tasks(dag_id, run_id, {task_id: stack.suspended_state}, timeout=300)
            paths[f"{dag_id}/{task_id}"] = (
                f"/handoff/answer?dag_id={dag_id}&run_id={run_id}&task_id={task_id}"
            )
    return paths


def open_corrected_texts(stack: Stack, corrections: Mapping[str, str]) -> dict[str, str]:
    """Return the pages of a long text that one approver has corrected, by name."""
    waiting = {"review": stack.suspended_state}
    paths = {}
    for run_id, text in corrections.items():
        stack.trigger("long_text", {"words": REPORT_WORDS}, run_id)
        stack.wait_tasks("long_text", run_id, waiting, timeout=300)
        stack.answer(
            "long_text", run_id, "review", "Approve", {"value": text}, user="alice"
        ).raise_for_status()
        stack.wait_tasks("long_text", run_id, waiting, timeout=300)
        paths[f"{len(text) // 1000} KB/{run_id}"] = (
            f"/handoff/answer?dag_id=long_text&run_id={run_id}&task_id=review"
        )
    return paths


def open_photo(stack: Stack) -> str:
    """Return the page of a request with a photo."""
    stack.trigger("photo", run_id="photo")
    stack.wait_tasks("photo", "photo", {"review": stack.suspended_state}, timeout=300)
    return "/handoff/answer?dag_id=photo&run_id=photo&task_id=review"


def list_image_urls(page: httpx.Response) -> list[httpx.URL]:
    """Return the images that a browser would request for a page."""
    return [page.url.join(html.unescape(path)) for path in re.findall(r'<img src="(/[^"]+)', page.text)]


def compare_pages(stack: Stack, baseline: tuple[str, int], paths: Mapping[str, str]) -> float:
    """Print the CPU time of each page, and return the highest ratio."""
    servers = {"baseline": baseline, "current": (stack.url, stack.pids["api-server"])}
    headers = {"authorization": stack.client().headers["authorization"]}
    ratios = []
    for name, path in paths.items():
        rounds = [
            {version: measure_page(url + path, pid, headers) for version, (url, pid) in servers.items()}
            for _ in range(ROUNDS + 1)
        ]
        old, new = (statistics.median(times[version] for times in rounds[1:]) for version in servers)
        ratios.append(new / old)
        print(f"{name:24} {new * 1000:5.1f} ms   baseline {old * 1000:5.1f} ms   ratio {new / old:.2f}")
    return max(ratios)


def measure_page(url: str, pid: int, headers: Mapping[str, str]) -> float:
    """Return the CPU seconds that a server takes for one page and its images."""
    processes = list_process_trees(pid)
    with httpx.Client(headers=headers, trust_env=False, timeout=120) as client:
        started = read_cpu_seconds(processes, include_exited=False)
        for _ in range(PAGES_PER_ROUND):
            page = client.get(url).raise_for_status()
            for image_url in list_image_urls(page):
                client.get(image_url).raise_for_status()
        return (read_cpu_seconds(processes, include_exited=False) - started) / PAGES_PER_ROUND


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
