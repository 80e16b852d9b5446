"""Give a PostgreSQL database the history of a real site, by multiplying real rows with SQL."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from sqlalchemy import create_engine, inspect, text
from sqlalchemy.engine import Connection

#: The columns of a task instance that an attempt fills in.
_ATTEMPT_COLUMNS = (
    "state, try_number, pid, hostname, queued_dttm, start_date, end_date, updated_at, next_method, "
    "next_kwargs, trigger_timeout"
)
_RUN_COLUMNS = {"dag_id": "n.dag_id", "run_id": "n.run_id"}
#: The prefix of the IDs of the Dags and runs that :func:`add_history` creates.
_PREFIX = "history_"


@contextlib.contextmanager
def connect(url: str) -> Iterator[Connection]:
    """Open a connection that commits each statement and skips the foreign key checks."""
    engine = create_engine(url, isolation_level="AUTOCOMMIT")
    with engine.connect() as db:
        db.execute(text("SET session_replication_role = replica"))
        yield db
    engine.dispose()


def copy_rows(db: Connection, table: str, source: str, **changes: str) -> None:
    """Insert a copy of each row ``t`` that *source* selects, replacing columns with SQL expressions."""
    columns = list(db.execute(text(f"SELECT * FROM {table} LIMIT 0")).keys())
    values = ", ".join(changes.get(name, f't."{name}"') for name in columns)
    db.execute(text(f"INSERT INTO {table} SELECT {values} FROM {table} t, {source}"))


def backdate_columns(*columns: str) -> dict[str, str]:
    """Shift timestamps to the age of the copy, preserving their order."""
    return {name: f't."{name}" - n.age' for name in columns}


def repeat_first_item(url: str, dag_id: str, task_id: str, indexes: range) -> None:
    """Make other instances of a mapped task look as if they had run like the one with the map index 0."""
    with connect(url) as db:
        has_regions = _has_regions(db)
        index = "region_index" if has_regions else "map_index"
        items = f"""
            CREATE TEMPORARY TABLE n AS
            SELECT item.id, item.{index} AS map_index, first.id AS original, dag_id, run_id, task_id
            FROM task_instance item JOIN task_instance first USING (dag_id, run_id, task_id)
            WHERE dag_id = '{dag_id}' AND task_id = '{task_id}' AND first.{index} = 0
              AND item.{index} >= {indexes.start} AND item.{index} < {indexes.stop}
        """
        db.execute(text(items))
        attempt = f"""
            UPDATE task_instance t
            SET ({_ATTEMPT_COLUMNS}) = (SELECT {_ATTEMPT_COLUMNS} FROM task_instance WHERE id = n.original)
            FROM n WHERE t.id = n.id
        """
        db.execute(text(attempt))
        copy_rows(db, "hitl_detail", "n WHERE t.ti_id = n.original", ti_id="n.id")
        of_first_item = """
            n WHERE (t.dag_id, t.run_id, t.task_id, t.map_index) = (n.dag_id, n.run_id, n.task_id, 0)
        """
        item = {
            "map_index": "n.map_index",
            "task_instance_id": "n.id",
            "value": "replace(t.value::text, n.original::text, n.id::text)::jsonb",
            "extra": "replace(t.extra, n.original::text, n.id::text)",
        }
        copy_rows(db, "log", of_first_item, id="nextval('log_id_seq')", **item)
        if has_regions:
            copy_rows(
                db, "xcom_v2", "n WHERE t.task_instance_id = n.original", id="gen_random_uuid()", **item
            )
        else:
            copy_rows(db, "xcom", of_first_item, **item)


def add_history(url: str, dag_id: str, *, dags: int, days: int) -> None:
    """Copy the only run of a Dag to each earlier day, for that Dag and for *dags* others."""
    update_statistics(url)  # This also lets the history fill the space of deleted rows.
    with connect(url) as db:
        runs = f"""
            CREATE TEMPORARY TABLE n AS
            SELECT nextval('dag_run_id_seq') AS id, '{_PREFIX}' || day AS run_id,
                   CASE k WHEN 0 THEN '{dag_id}' ELSE '{_PREFIX}' || k END AS dag_id,
                   day * interval '1 day' AS age
            FROM generate_series({days}, 1, -1) day, generate_series(0, {dags}) k
        """
        db.execute(text(runs))
        _copy_runs(db, dag_id)
    update_statistics(url)


def _copy_runs(db: Connection, dag_id: str) -> None:
    def derive_id(column: str) -> str:
        return f"md5({column}::text || n.id)::uuid"

    of_dag = f"n WHERE t.dag_id = '{dag_id}' ORDER BY n.id"
    times = backdate_columns(
        "queued_at", "queued_dttm", "start_date", "end_date", "run_after", "updated_at", "created_at", "dttm"
    )
    run = {**_RUN_COLUMNS, **times}
    other_dags = f"(SELECT DISTINCT dag_id FROM n) n WHERE t.dag_id = '{dag_id}' ON CONFLICT DO NOTHING"
    copy_rows(db, "dag", other_dags, **_RUN_COLUMNS)
    copy_rows(db, "dag_run", of_dag, id="n.id", state="'success'", **run)
    of_instances = f"task_instance ti, n WHERE ti.dag_id = '{dag_id}' AND ti.id = "
    copy_rows(db, "hitl_detail", f"{of_instances} t.ti_id", ti_id=derive_id("t.ti_id"), **times)
    attempt = {"task_instance_id": derive_id("t.task_instance_id"), **run}
    copy_rows(db, "log", of_dag, id="nextval('log_id_seq')", **attempt)
    if _has_regions(db):
        source = f"{of_instances} t.task_instance_id ORDER BY n.id"
        copy_rows(db, "xcom_v2", source, id="gen_random_uuid()", **attempt)
        region = {"id": derive_id("t.id"), "slot_key": "sha256(t.slot_key || int8send(n.id))"}
        copy_rows(db, "dynamic_region", of_dag, family_root_id=region["id"], **region, **run)
    else:
        copy_rows(db, "xcom", of_dag, dag_run_id="n.id", **run)
    no_region = "'00000000-0000-0000-0000-000000000000'"
    region_id = f"CASE t.region_id WHEN {no_region} THEN t.region_id ELSE {derive_id('t.region_id')} END"
    copy_rows(db, "task_instance", of_dag, id=derive_id("t.id"), region_id=region_id, **run)


def delete_history(url: str) -> None:
    """Undo :func:`add_history`."""
    with connect(url) as db:
        is_copy = f"starts_with(run_id, '{_PREFIX}')"
        by_instance = {"hitl_detail": "ti_id"}
        by_run = ["log", "task_instance", "dag_run"]
        if _has_regions(db):
            by_instance["xcom_v2"] = "task_instance_id"
            by_run.append("dynamic_region")
        else:
            by_run.append("xcom")
        for table, column in by_instance.items():
            db.execute(
                text(f"DELETE FROM {table} WHERE {column} IN (SELECT id FROM task_instance WHERE {is_copy})")
            )
        for table in by_run:
            db.execute(text(f"DELETE FROM {table} WHERE {is_copy}"))
        db.execute(text(f"DELETE FROM dag WHERE starts_with(dag_id, '{_PREFIX}')"))
    update_statistics(url)


def update_statistics(url: str) -> None:
    """Do what autovacuum would have done over time."""
    with connect(url) as db:
        db.execute(text("VACUUM ANALYZE"))


def count_xcoms(url: str) -> int:
    """Return the number of XComs in the database."""
    with connect(url) as db:
        table = "xcom_v2" if _has_regions(db) else "xcom"
        return db.scalar(text(f"SELECT count(*) FROM {table}"))


def _has_regions(db: Connection) -> bool:
    return inspect(db).has_table("dynamic_region")
