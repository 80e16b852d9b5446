"""Record ``d1a843a-3.4.json``.

Run it with the Python of a checkout of d1a843a, and that checkout as PYTHONPATH.
"""

from __future__ import annotations

import importlib
import sys
import tempfile
from pathlib import Path

# At d1a843a, the Airflow launcher was in tests/system.
sys.modules["dev.stack"] = importlib.import_module("tests.system.stack")
sys.path.append(str(Path(__file__).parents[1]))

from deployment import HERE, build_dags, deployment  # noqa: E402
from dev.stack import ROOT, Stack  # noqa: E402
from dump import dump  # noqa: E402

RUN = "/handoff/v1/dags/upgrade/runs/may"
ANSWERS = [
    ("ada", "corrected", "Approve", {}),
    ("ada", "charged", "post", {}),
    ("ada", "retried", "post", {}),
    ("ada", "hosted", "blue", {}),
    ("ada", "stub", "blue", {}),
]


def wait_pending(stack: Stack) -> None:
    """Wait until all ten requests of the Python Dag can be answered."""

    def pending() -> bool:
        found = stack.hitl("upgrade", "may", response_received=False)
        return sum(row["task_instance"]["state"] == "awaiting_input" for row in found) == 10

    stack.until("ten pending requests", pending, timeout=400)


def prepare(stack: Stack) -> None:
    """Start the runs and answer some of their questions."""

    def post(user: str, path: str, **body: object) -> None:
        response = stack.client(user).post(path, json=body)
        assert response.is_success, response.text

    stack.trigger("upgrade", run_id="may")
    stack.trigger("release", run_id="approved")
    stack.trigger("release", run_id="rejected")
    wait_pending(stack)
    for user, task_id, option, form in ANSWERS:
        stack.answer("upgrade", "may", task_id, option, form, user=user).raise_for_status()
    post("ada", f"{RUN}/answer/revise.review", options=["Revise"])
    wait_pending(stack)
    post("grace", f"{RUN}/approve/corrected", approved=True, data={"amount": 400})
    post("ada", f"{RUN}/requests/reassigned/hand-over", to="mira", note="On leave")
    post("olaf", "/handoff/v1/links/end", person="olaf")
    post("admin", f"{RUN}/callbacks/early", status="success", payload={"id": 8})
    wait_pending(stack)
    for run_id in ("approved", "rejected"):
        stack.wait_tasks("release", run_id, {"approve": "awaiting_input"})


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        build_dags(folder)
        with deployment(folder, f"sqlite:///{folder}/airflow.db?timeout=120", PARKING="1") as stack:
            prepare(stack)
        text = dump(folder / "airflow.db", "d1a843a", stack.url, (folder, stack.home, HERE, ROOT))
        (HERE.parent / "d1a843a-3.4.json").write_text(text)
