"""Reservations on a real database: with racing processes, a lock, and another Fernet key."""

from __future__ import annotations

import multiprocessing
from types import SimpleNamespace

import pytest
from airflow import settings
from airflow.models.variable import Variable
from airflow.utils.session import create_session
from dev.payments import Payments, review
from sqlalchemy import delete, update

from airflow_handoff._store import inbox
from airflow_handoff._store import reservations as store
from airflow_handoff.server.services.lists.next_request import RequestQueue

IS_OURS = Variable.key == "handoff_reservations"
USER_COUNT = 4


@pytest.fixture(scope="module")
def run(airflow):
    return Payments(airflow, lambda: review.expand(invoice=list(range(USER_COUNT))))


def open_next_page(run, user):
    response = run.airflow.call(user, "GET", f"/handoff/next?list=dag%3D{run.dag_id}")
    return run.airflow.call(user, "GET", response.headers["location"]).raise_for_status()


def delete_reservations():
    with create_session() as session:
        session.execute(delete(Variable).where(IS_OURS))


def reserve_in_child(number, keys, barrier, results):
    settings.engine.dispose(close=False)
    store._updater = store._Updater()  # A thread does not survive a fork.
    store.MAX_WAIT_SECONDS = 60
    user = SimpleNamespace(get_id=lambda: number)
    for _ in range(10):
        barrier.wait(60)
        results.put(RequestQueue(user, keys).reserve_first_free().record.map_index)
        barrier.wait(60)
        RequestQueue(user, []).reserve_first_free()


def test_racing_processes_get_different_requests(run):
    """In the first race, they also create the Variable."""
    delete_reservations()
    keys = inbox.read_keys(inbox.RequestFilters(dag_ids=[run.dag_id]), "oldest")
    settings.engine.dispose()
    context = multiprocessing.get_context("fork")
    barrier, results = context.Barrier(USER_COUNT + 1), context.Queue()
    children = [
        context.Process(target=reserve_in_child, args=(number, keys, barrier, results))
        for number in range(USER_COUNT)
    ]
    for child in children:
        child.start()
    try:
        for _ in range(10):
            barrier.wait(60)
            assert sorted(results.get(timeout=60) for _ in children) == list(range(USER_COUNT))
            barrier.wait(60)
    finally:
        for child in children:
            child.kill()
            child.join()


def test_a_page_loads_while_the_variable_is_locked(run, monkeypatch):
    delete_reservations()
    monkeypatch.setattr(store, "_updater", store._Updater())
    open_next_page(run, "ada")
    with create_session(scoped=False) as session:
        assert session.execute(update(Variable).where(IS_OURS).values(description="Locked")).rowcount == 1
        assert 'value="Approve"' in open_next_page(run, "bob").text
    store._updater._executor.shutdown()


def test_a_variable_that_cannot_be_decrypted_is_replaced(run, monkeypatch):
    monkeypatch.setattr(store, "MAX_WAIT_SECONDS", 60)
    open_next_page(run, "ada")
    with create_session() as session:
        session.execute(update(Variable.__table__).where(IS_OURS).values(val="damaged", is_encrypted=True))
    assert store.read_reservations() == {}
    open_next_page(run, "bob")
    assert len(store.read_reservations()) == 1
