"""Each loop iteration has a separate request."""

from __future__ import annotations

import json
from typing import Any

import pytest
from tests.system.commands import handoff


@pytest.mark.since("3.4")
@pytest.mark.run("loops_letters")
def test_each_iteration_is_answered_for_itself(run: Any) -> None:
    """Votes on the first iteration do not count for the second."""
    gate = f"loops_letters/{run.run_id}/revise"

    def waiting(*wanted: str) -> list[str]:
        def listed() -> bool:
            found = json.loads(handoff(run.stack, "pending", "--run-id", run.run_id, "--json").stdout)
            return {entry["request"] for entry in found} == set(wanted)

        run.stack.until(f"{wanted} to wait", listed)
        return list(wanted)

    for number in (1, 2):
        for name in waiting(*(f"{gate}.read/{index}/iteration={number}" for index in (0, 1))):
            answered = handoff(run.stack, "answer", name, "Approve")
            assert answered.returncode == 0, answered.stderr
        (board,) = waiting(f"{gate}.board/iteration={number}")
        shown = json.loads(handoff(run.stack, "show", f"{gate}.board", "--json").stdout)
        assert (shown["request"], shown["subject"]) == (board, f"Print version {number}?")
        for user in ("alice", "bob"):
            voted = run.stack.client(user).post(
                f"{run.route}/approve/revise.board", params={"iteration": number}, json={"approved": True}
            )
            assert (voted.status_code, voted.json().get("iteration")) == (200, number), voted.text
    assert run.wait_run() == "success"
    entries = json.loads(handoff(run.stack, "audit", f"{gate}.board", "--json").stdout)
    assert [(entry["iteration"], entry["who"]) for entry in entries] == [
        (1, "alice"), (1, "bob"), (2, "alice"), (2, "bob")
    ]  # fmt: skip
