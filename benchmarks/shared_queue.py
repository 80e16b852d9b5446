"""Count the reviews that a team wastes: ``python -m benchmarks.shared_queue [CHECKOUT]``.

Two users of finance and two of legal select "Review one by one" at once. Each approves whatever opens, at her
own pace, until she is back in the inbox. With *CHECKOUT*, Airflow runs the provider of that checkout.
"""

from __future__ import annotations

import html
import random
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import httpx
from dev.stack import NEWEST, ROOT, Stack

DAGS = Path(__file__).parent / "shared_queue_dags"
USERS = ("fay", "finn", "lea", "leo")
REQUEST_COUNT = 30
NEEDED_REVIEWS = 2 * REQUEST_COUNT
MAX_WASTED_REVIEWS = 3


def main(checkout: str = str(ROOT)) -> int:
    """Print the results, and return 1 if too many reviews are wasted."""
    users = {"admin": "admin", **dict.fromkeys(USERS, "user")}
    env = {"PYTHONPATH": str(Path(checkout).resolve() / "provider")}
    with Stack(NEWEST, DAGS, database="postgresql", users=users, env=env) as stack:
        run_id = stack.trigger("contracts")
        tasks = [("sign", index) for index in range(REQUEST_COUNT)]
        stack.wait_tasks("contracts", run_id, dict.fromkeys(tasks, stack.suspended_state), timeout=900)
        with ThreadPoolExecutor(len(USERS)) as pool:
            counts = list(pool.map(partial(review_requests, stack), USERS))
        stack.wait_tasks("contracts", run_id, dict.fromkeys(tasks, "success"), timeout=900)
    wasted_count = sum(counts) - NEEDED_REVIEWS
    print(
        f"{sum(counts)} reviews, of which {wasted_count} were wasted: {dict(zip(USERS, counts, strict=True))}"
    )
    return 0 if wasted_count <= MAX_WASTED_REVIEWS else 1


def review_requests(stack: Stack, user: str) -> int:
    """Approve every request that the pages choose for a user, and return their number."""
    client = stack.client(user)
    pace = random.Random(user)
    page = follow_link(client, client.get("/handoff/inbox"), "Review one by one")
    for count in range(2 * REQUEST_COUNT):
        if page.url.path.endswith("/inbox"):
            return count
        time.sleep(pace.uniform(1, 4))
        page = approve(stack, client, page)
    raise RuntimeError(f"The queue of {user} does not end.")


def approve(stack: Stack, client: httpx.Client, page: httpx.Response) -> httpx.Response:
    """Approve the open request, and return the page of the next one."""
    inputs = re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)"', page.text)
    form = {name: html.unescape(value) for name, value in inputs} | {"option": "Approve"}
    send = partial(client.post, page.url, data=form, follow_redirects=True)
    response = stack.retry_while_delayed(send, timeout=300)
    return response if response.is_success else follow_link(client, response, "Next request")


def follow_link(client: httpx.Client, page: httpx.Response, label: str) -> httpx.Response:
    """Open the first link with a label."""
    url = html.unescape(re.findall(f'href="([^"]+)"[^>]*>{label}<', page.text)[0])
    return client.get(url, follow_redirects=True).raise_for_status()


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
