"""Make an Airflow 3.4 database on PostgreSQL look two years old, by multiplying real requests with SQL."""

from __future__ import annotations

from dev.history import backdate_columns, connect, copy_rows
from sqlalchemy import Connection, create_engine, text

#: Each answered request also adds ``TASKS`` task instances and ``LOG_ROWS`` unrelated audit log entries.
DAGS, TASKS, LOG_ROWS = 100, 10, 40
RUN = {"dag_id": "n.dag_id", "run_id": "n.run_id"}


def add_runs(url: str, kind: str, numbers: range, days: int) -> None:
    """Add one run per number, spread over *days*, cycling through the runs of the Dag ``scale``.

    :param kind: The run ID prefix of the originals: ``answered`` or ``pending``.
    """
    with connect(url) as db:
        plan = f"""
            CREATE TEMPORARY TABLE n AS
            SELECT i, gen_random_uuid() AS id, 'aged_' || i % {DAGS} AS dag_id, '{kind}_' || i AS run_id,
                   interval '{days} days' * ({numbers.stop} - i) / {len(numbers)} AS age, o.*
            FROM generate_series({numbers.start}, {numbers.stop - 1}) i
            JOIN (SELECT id AS original, run_id AS original_run, row_number() OVER () - 1 AS position,
                         count(*) OVER () AS total
                  FROM task_instance WHERE dag_id = 'scale' AND run_id LIKE '{kind}%') o
            ON position = i / {DAGS} % total ORDER BY i
        """
        db.execute(text(plan))
        db.execute(text("ANALYZE n"))
        _add_requests(db, other_rows=LOG_ROWS if kind == "answered" else 0)
        if kind == "answered":
            others = f"n, generate_series(2, {TASKS}) k WHERE t.id = n.id"
            copy_rows(db, "task_instance", others, id="gen_random_uuid()", task_id="'step_' || k")
        db.execute(text("VACUUM ANALYZE"))
        db.execute(text("CHECKPOINT"))


def _add_requests(db: Connection, other_rows: int) -> None:
    copy_rows(
        db, "dag", "(SELECT DISTINCT dag_id FROM n) n WHERE t.dag_id = 'scale' ON CONFLICT DO NOTHING", **RUN
    )
    times = backdate_columns("queued_at", "queued_dttm", "start_date", "end_date", "run_after", "updated_at")
    runs = "n WHERE t.dag_id = 'scale' AND t.run_id = n.original_run"
    copy_rows(db, "dag_run", runs, id="nextval('dag_run_id_seq')", **RUN, **times)
    copy_rows(db, "task_instance", "n WHERE t.id = n.original", id="n.id", **RUN, **times)
    changes = {"subject": "'Pay invoice ' || i || '?'", **backdate_columns("created_at", "responded_at")}
    copy_rows(db, "hitl_detail", "n WHERE t.ti_id = n.original", ti_id="n.id", **changes)
    of_task = "n WHERE t.task_instance_id = n.original"
    copy_rows(db, "xcom_v2", of_task, id="gen_random_uuid()", task_instance_id="n.id")
    # Each request gets its own body, so that no cache helps.
    # Insert in time order, so that Handoff's entries are scattered through the table as they are in practice.
    log = f"""
        INSERT INTO log (dttm, dag_id, run_id, task_id, map_index, try_number, event, owner, extra,
                         task_instance_id)
        SELECT dttm - age, n.dag_id, n.run_id, task_id, -1, 1, event, owner,
               replace(replace(extra, original::text, n.id::text), 'Item 0:', 'Order ' || i || ':'), n.id
        FROM log t, {of_task} AND event LIKE 'handoff%'
        UNION ALL
        SELECT now() - age, dag_id, run_id, 'step_' || k % {TASKS}, -1, 1, 'success', 'airflow',
               '{{"host_name": "worker"}}', NULL
        FROM n, generate_series(1, {other_rows}) k
        ORDER BY 1
    """
    db.execute(text(log))


def count_answers(url: str, since: str = "-infinity") -> int:
    """Return the number of answers in the audit log."""
    query = text("SELECT count(*) FROM log WHERE event = 'handoff_answer' AND dttm >= :since")
    with create_engine(url).connect() as db:
        return db.scalar(query, {"since": since})
