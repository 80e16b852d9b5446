"""Delegations after a site has moved its Variables to a secrets backend, here the environment."""

from __future__ import annotations

from tests.model.out_of_office import day, delegations, submit
from tests.model.run import Run
from tests.model.scenarios import APPROVAL


def test_listed_delegations_are_those_that_apply(airflow, monkeypatch):
    from airflow.models.variable import Variable
    from airflow.utils.session import create_session
    from sqlalchemy import delete

    from airflow_handoff._store import variables
    from airflow_handoff.doctor.examination import check_secrets_backends

    run = Run(airflow, APPROVAL)
    submit(airflow, to="dan", first=day(0), last=day(3))
    assert list(check_secrets_backends()) == []
    monkeypatch.setenv("AIRFLOW_VAR_HANDOFF_DELEGATIONS", variables.read_from_database("handoff_delegations"))
    with create_session() as session:
        session.execute(delete(Variable).where(Variable.key == "handoff_delegations"))
    assert [finding.check for finding in check_secrets_backends()] == ["variable-in-backend"]

    run.advance()
    assert len(delegations(run)) == 1
    run.ok("ada", "POST", "/handoff/v1/delegations/end", to="dan")
    assert delegations(run) == []
    assert run.answer("dan").status_code == 403
    run.clear()
    airflow.emails.clear()
    run.advance()
    assert [bool(run.links(user)) for user in ("ada", "dan")] == [True, False]
    for channel in ("rest", "airflow"):
        assert run.answer("dan", channel=channel).status_code == 403
