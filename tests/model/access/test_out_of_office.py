"""The out-of-office page, and delegations that start later."""

from __future__ import annotations

import html
import re
from datetime import timedelta

import pytest
from tests.model.out_of_office import PAGE, day, delegations, submit
from tests.model.run import Forms, Run
from tests.model.scenarios import APPROVAL

WEEK = timedelta(days=7)


@pytest.mark.parametrize("channel", [pytest.param("rest", marks=pytest.mark.full), "airflow"])
def test_delegate_answers_only_from_the_first_day(airflow, channel):
    run = Run(airflow, APPROVAL, response_timeout=None)
    run.advance()
    assert submit(airflow, to="Dan Example", first=day(6), last=day(9)).status_code == 303
    run.advance()
    inbox = f"/handoff/inbox?dag={run.dag_id}"
    assert (run.answer("dan", channel=channel).status_code, run.links("dan")) == (403, [])
    assert "Pay?" not in airflow.call("dan", "GET", inbox).text
    airflow.clock.shift(WEEK)
    assert "Pay?" in airflow.call("dan", "GET", inbox).text
    assert run.answer("dan", channel=channel).status_code == 200
    run.advance()
    assert run.state("pay") == "success"


@pytest.mark.full
def test_days_are_in_the_users_time_zone(airflow):
    run = Run(airflow, APPROVAL)
    submit(airflow, to="dan", first="2090-01-10", last="2090-01-10", zone="Asia/Tokyo")
    ((start, until),) = [(one["start"], one["until"]) for one in delegations(run)]
    assert (start, until) == ("2090-01-09T15:00:00Z", "2090-01-10T14:59:59.999999Z")


@pytest.mark.full
def test_two_absences_are_revoked_separately(airflow):
    run = Run(airflow, APPROVAL)
    for first in (0, 20):
        submit(airflow, to="dan", first=day(first), last=day(first + 3))
    current, _ = re.findall(r'name="revoke" value="([^"]+)"', airflow.call("ada", "GET", PAGE).text)
    assert "Ada Example" in airflow.call("dan", "GET", PAGE).text
    assert submit(airflow, "bob", revoke=html.unescape(current)).status_code == 404
    assert submit(airflow, revoke=html.unescape(current)).status_code == 303
    assert [one["start"][:10] for one in delegations(run)] == [day(20)]


def test_invalid_input_is_kept(airflow):
    run, valid = Run(airflow, APPROVAL), {"to": "dan", "first": day(1), "last": day(2)}
    wrong = [("to", "nobody"), ("to", "ada"), ("to", "viewer"), ("to", "x" * 300), ("first", day(3))]
    for name, value in [*wrong, ("first", "soon"), ("last", ""), ("last", day(-1))]:
        response = submit(airflow, **valid | {name: value})
        assert response.status_code == 400, (name, value)
        assert Forms(response.text).forms[-1][1].items() >= (valid | {name: value}).items()
    assert submit(airflow, **valid, mark="forged").status_code == 403
    assert delegations(run) == []
    assert "<datalist" not in airflow.call("viewer", "GET", PAGE).text


def test_delegate_gets_one_email_for_all_pending_requests(airflow):
    airflow.user_ids["away"] = airflow.add_user("away", "User")
    runs = [
        Run(
            airflow,
            APPROVAL,
            assigned_users=["away", "bob"],
            subject=f"Invoice {n}",
            response_timeout=WEEK * n,
        )
        for n in (2, 1, 3)
    ]
    for run in runs:
        run.advance()
    if airflow.task_instance(runs[0].dag_id, "ask").state == "deferred":
        pytest.skip("Before Airflow 3.3, a task on SQLite is not resumed to send notifications.")
    submit(airflow, "away", to="dan", first=day(0), last=day(3))
    for run in runs:
        run.advance()
    (email,) = (email for email in airflow.emails if "dan@" in email["To"])
    assert "Invoice 1" in email["Subject"]
    text = email.get_body("plain").get_content()
    assert all(part in text for part in ("3 pending requests for Away Example.", "/handoff/inbox"))
    assert [run.answer("dan").status_code for run in runs] == [200] * 3


def test_a_delegation_that_has_not_begun_is_replaced_whole(airflow):
    submit(airflow, to="dan", first=day(4), last=day(12))
    location = submit(airflow, to="dan", first=day(7), last=day(8)).headers["location"]
    page = airflow.call("ada", "GET", location).text
    assert "It replaces the longer one from" in page


def test_revoking_one_of_two_periods_names_it(airflow):
    for first, last in ((4, 9), (9, 13), (20, 21)):
        submit(airflow, to="dan", first=day(first), last=day(last))
    grants = airflow.call("ada", "GET", "/handoff/v1/delegations").json()["delegations"]
    assert [(one["start"][:10], one["until"][:10]) for one in grants] == [
        (day(4), day(13)),
        (day(20), day(21)),
    ]
    location = submit(airflow, revoke=f"{day(21)}T23:59:59.999999+00:00 dan").headers["location"]
    page = airflow.call("ada", "GET", location).text
    assert ("Delegation to Dan Example from" in page, "The other dates still apply." in page) == (True, True)


def test_a_running_delegation_can_be_extended_and_shortened(airflow):
    run = Run(airflow, APPROVAL, response_timeout=None)
    run.advance()
    submit(airflow, to="dan", first=day(0), last=day(4))
    submit(airflow, to="dan", first=day(4), last=day(12))
    assert [one["until"][:10] for one in delegations(run)] == [day(12)]
    for days in (0, 3, 2, 6):
        airflow.clock.shift(timedelta(days=days))
        assert "Pay?" in airflow.call("dan", "GET", f"/handoff/inbox?dag={run.dag_id}").text, days
    submit(airflow, to="dan", first=day(0), last=day(0))
    assert [one["until"][:10] for one in delegations(run)] == [day(0)]


def test_users_have_their_full_names(airflow):
    airflow.edit_user("bob", first_name="Dan")
    assert '<option value="Dan Example (dan)">' in airflow.call("ada", "GET", PAGE).text
    for name in ("ada", "viewer"):
        error = f"{name.title()} Example {'cannot' if name == 'ada' else 'may not'}"
        assert error in submit(airflow, to=name, first=day(1), last=day(2)).text
    assert submit(airflow, to="Dan Example (dan)", first=day(1), last=day(2)).status_code == 303
    (delegation,) = airflow.call("ada", "GET", "/handoff/v1/delegations").json()["delegations"]
    assert delegation["to"] == "dan"
