"""Record ``draft.json``: what a browser stores of Grace's unsent changes to a request of ``0.4.0.json``.

Run it like ``record.py``, after copying ``0.4.0.json`` and this folder into that checkout.
"""

from __future__ import annotations

import json
import tempfile
from pathlib import Path

from tests.system.browser import Browser
from tests.system.pages import log_in
from tests.system.restored import database
from tests.system.table_steps import arrive, enter
from tests.upgrade_fixtures.v0_4_0.record import build_stack

if __name__ == "__main__":
    with (
        tempfile.TemporaryDirectory() as temporary,
        database("0.4.0", Path(temporary)) as url,
        build_stack(Path(temporary), url, RECORDING="1") as stack,
        Browser() as browser,
    ):
        log_in(browser, stack, "grace")
        browser.open(f"{stack.url}/handoff/answer?dag_id=results&run_id=open&task_id=frame")
        arrive(browser, "M-1")
        enter(browser, "c-1-1", "1,234.5")
        enter(browser, "x-0", True)
        enter(browser, "x-2", True)
        (entry,) = browser.run("return Object.values(localStorage)")
    draft = json.loads(entry)["saved"]
    Path(__file__).with_name("draft.json").write_text(json.dumps(draft, indent=2) + "\n")
