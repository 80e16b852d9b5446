"""The part of ``benchmarks/scale.py`` that measures a user who works through a backlog."""

from __future__ import annotations

import functools
import html
import re
import statistics
import sys
from collections import defaultdict
from collections.abc import Callable
from typing import NamedTuple

from benchmarks.common import measure_cpu_seconds
from dev.history import copy_rows
from dev.stack import Stack
from sqlalchemy import Connection, text

ROUNDS, SAMPLES, OWN_VOTES = 3, 15, 2_000
AIRFLOW_LIST = "/api/v2/dags/~/dagRuns/~/hitlDetails?limit=25&response_received=false&order_by=created_at"


class Arrangement(NamedTuple):
    """How many requests are pending, and whether one Dag has them all."""

    pending: int
    is_one_dag: bool


STEPS = {
    "step_small": Arrangement(50, is_one_dag=False),
    "step": Arrangement(5_000, is_one_dag=False),
    "one_dag_step_small": Arrangement(50, is_one_dag=True),
    "one_dag_step": Arrangement(5_000, is_one_dag=True),
}


class Backlog:
    """The pending requests that ``add_runs`` has added. SQL does the work of the stopped scheduler."""

    def __init__(self, db: Connection) -> None:
        self._db = db
        self._add_dag_versions()
        self._execute("""
            CREATE TEMPORARY TABLE saved AS
            SELECT t.id, dag_id, run_id, state, queued_dttm, t.updated_at, h.created_at, h.assignees,
                   jsonb_set(next_kwargs, '{handoff,question,subject}', to_jsonb(h.subject)) AS next_kwargs,
                   row_number() OVER (ORDER BY md5(run_id)) AS shuffled
            FROM task_instance t JOIN hitl_detail h ON h.ti_id = t.id
            WHERE run_id LIKE 'pending%' AND dag_id <> 'scale'
        """)
        self._last_log_id = self._db.scalar(text("SELECT max(id) FROM log"))
        self._original_count = self._db.scalar(
            text("SELECT count(*) FROM task_instance WHERE dag_id = 'scale' AND state = 'awaiting_input'")
        )

    def arrange(self, pending: int, is_one_dag: bool) -> None:
        """Undo all answers, and finish the tasks that exceed the number of pending requests."""
        is_pending = f"shuffled <= {pending - self._original_count}"
        dag_id = f"CASE WHEN {is_one_dag} AND {is_pending} THEN 'scale' ELSE s.dag_id END"
        self._execute(f"DELETE FROM log WHERE id > {self._last_log_id}")
        for table in ("dag_run", "log"):
            self._execute(f"""
                UPDATE {table} t SET dag_id = {dag_id} FROM saved s
                WHERE t.run_id = s.run_id AND t.dag_id <> {dag_id}
            """)
        self._execute(f"""
            UPDATE task_instance t
            SET dag_id = v.dag_id, dag_version_id = v.id,
                state = CASE WHEN {is_pending} THEN s.state ELSE 'success' END,
                next_kwargs = s.next_kwargs, queued_dttm = s.queued_dttm, updated_at = s.updated_at
            FROM saved s JOIN dag_version v ON v.dag_id = {dag_id} WHERE t.id = s.id
        """)
        self._execute("UPDATE hitl_detail h SET assignees = s.assignees FROM saved s WHERE h.ti_id = s.id")
        self._vacuum()

    def approve_oldest(self, count: int) -> None:
        """Give the oldest requests the measured user's vote."""
        self._replace_with_approved(f"SELECT id FROM saved ORDER BY created_at LIMIT {count}")
        self._vacuum()

    def count_latest_vote(self) -> None:
        """Suspend the answered task again with the user's vote, so that as many requests stay pending."""
        self._replace_with_approved("SELECT id FROM task_instance WHERE state = 'scheduled'")

    def restore(self) -> None:
        """Make all requests pending again, for the measurements that follow."""
        self.arrange(sys.maxsize, is_one_dag=False)

    def _replace_with_approved(self, id_query: str) -> None:
        """Copy the state of the original request that has a vote, with the measured user as its voter."""
        state = """
            jsonb_set(
                jsonb_set(o.next_kwargs, '{handoff,votes,0,respondent}', '{"id": "alice", "name": "alice"}'),
                '{handoff,first_asked_at}', to_jsonb(s.created_at)
            )
        """
        original = f"""
            saved s, task_instance o JOIN hitl_detail oh ON oh.ti_id = o.id
            WHERE o.dag_id = 'scale' AND o.run_id = 'pending_voted' AND s.id IN ({id_query})
        """
        self._execute(f"""
            UPDATE hitl_detail h
            SET assignees = oh.assignees, responded_at = NULL, responded_by = NULL, chosen_options = NULL,
                params_input = oh.params_input
            FROM {original} AND h.ti_id = s.id
        """)
        self._execute(f"""
            UPDATE task_instance t
            SET state = o.state, queued_dttm = t.start_date + interval '1 minute', updated_at = s.updated_at,
                next_kwargs = {state}
            FROM {original} AND t.id = s.id
        """)

    def _add_dag_versions(self) -> None:
        """A request page reads the serialized Dag."""
        source = "dag n WHERE n.dag_id <> 'scale' AND t.dag_id = 'scale'"
        version_id = "md5(n.dag_id)::uuid"
        copy_rows(self._db, "dag_version", source, id=version_id, dag_id="n.dag_id")
        changes = {"id": "gen_random_uuid()", "dag_id": "n.dag_id", "dag_version_id": version_id}
        copy_rows(self._db, "serialized_dag", source, **changes)

    def _vacuum(self) -> None:
        self._execute("VACUUM ANALYZE task_instance, hitl_detail, dag_run")
        self._execute("CHECKPOINT")

    def _execute(self, statement: str) -> None:
        self._db.execute(text(statement))


class Reviewer:
    """A user who has selected "Review one by one"."""

    def __init__(self, stack: Stack) -> None:
        self._client = stack.client("alice")
        self._page = self._open("/handoff/next?list=review%3D1")

    def answer_and_continue(self) -> None:
        """Approve, and load what the browser then loads: ``/next``, the next request and the badge."""
        action, form = re.findall('(?s)id="answer" method="post" action="([^"]+)"(.*?)</form>', self._page)[0]
        inputs = re.findall(r'<input[^>]* name="([^"]+)"[^>]* value="([^"]*)"', form)
        values = {name: html.unescape(value) for name, value in inputs} | {"option": "Approve"}
        response = self._client.post(html.unescape(action), data=values)
        assert response.status_code == 303, response.text
        self._page = self._open(response.headers["location"])
        self._open("/handoff/badge.svg?fresh=1")

    def _open(self, url: str) -> str:
        return self._client.get(url, follow_redirects=True).raise_for_status().text


def measure_backlog(stack: Stack, db: Connection, pids: list[int]) -> dict[str, dict[str, float]]:
    """Return the mean CPU seconds of each action, in total and without full garbage collections."""
    backlog = Backlog(db)
    totals, collections = defaultdict(list), defaultdict(list)

    def read_collection_seconds() -> float:
        return sum(map(float, (stack.home / "full_collections.txt").read_text().split()))

    def measure(name: str, action: Callable[[], object]) -> None:
        before = read_collection_seconds()
        totals[name].append(measure_cpu_seconds(pids, action, 0))
        collections[name].append(read_collection_seconds() - before)

    def load(path: str) -> None:
        stack.client("alice").get(path).raise_for_status()

    def measure_lists(suffix: str) -> None:
        for _ in range(SAMPLES):
            measure(f"inbox{suffix}", functools.partial(load, "/handoff/inbox"))
            measure(f"airflow{suffix}", functools.partial(load, AIRFLOW_LIST))

    def measure_steps(name: str) -> None:
        reviewer = Reviewer(stack)
        for _ in range(SAMPLES):
            measure(name, reviewer.answer_and_continue)
            backlog.count_latest_vote()

    backlog.arrange(*STEPS["step"])
    measure_steps("warm_up")
    for _ in range(ROUNDS):  # Alternate, so that changes in the machine's speed affect all arrangements.
        for name, arrangement in STEPS.items():
            backlog.arrange(*arrangement)
            measure_steps(name)
        backlog.arrange(*STEPS["step"])
        measure_lists("")
        backlog.approve_oldest(OWN_VOTES)
        measure_lists("_after_votes")
    backlog.restore()
    del totals["warm_up"]
    return {
        "total": {name: round(statistics.mean(values), 3) for name, values in totals.items()},
        "without_full_collections": {
            name: round(statistics.mean(values) - statistics.mean(collections[name]), 3)
            for name, values in totals.items()
        },
    }
