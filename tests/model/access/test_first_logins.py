"""A user who has never logged in can answer after their first login. A recreated account inherits nothing."""

from __future__ import annotations

import itertools
from datetime import timedelta
from unittest import mock

import pytest
from airflow.models import Variable
from airflow.providers.fab.auth_manager.models import User
from airflow.providers.fab.auth_manager.security_manager.override import FabAirflowSecurityManagerOverride
from airflow.utils.session import create_session
from tests.model.run import Forms, Run, post_form
from tests.model.scenarios import APPROVAL, QUORUM

from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.server.services.users import first_logins

#: The configurations in which a login creates an account.
LOGINS = ("remote user", "registration", "setting")
_NUMBERS = itertools.count()


@pytest.fixture(params=[LOGINS[0], *(pytest.param(login, marks=pytest.mark.full) for login in LOGINS[1:])])
def name(request, airflow, monkeypatch, configure_fab):
    """The name of a user without an account, in a deployment where logins create accounts."""
    if request.param == "setting":
        monkeypatch.setenv("AIRFLOW__HANDOFF__FIRST_LOGIN_CREATES_ACCOUNT", "True")
    elif request.param == "registration":
        configure_fab(AUTH_USER_REGISTRATION=True)
    else:
        configure_fab(AUTH_TYPE=3, SECURITY_MANAGER_CLASS=FabAirflowSecurityManagerOverride)
    name = f"nina{next(_NUMBERS)}"
    yield name
    if name in airflow.user_ids:
        delete_account(airflow, name)


def log_in(airflow, name, seconds=300):
    """Create the account, as the security manager would a little later."""
    airflow.clock.shift(timedelta(seconds=seconds))
    airflow.user_ids[name] = airflow.add_user(name, "User")


def delete_account(airflow, name):
    """Delete the account."""
    with create_session() as session:
        session.delete(session.get(User, airflow.user_ids.pop(name)))


def ask(airflow, name, scenario=APPROVAL):
    """Open a request that is assigned to the user and to ada."""
    notifier = RequestMail(addresses={name: f"{name}@example.org"})
    run = Run(airflow, scenario, assigned_users=[name, "ada"], notifiers=[notifier])
    run.advance()
    return run


@pytest.mark.compat
@pytest.mark.parametrize("name", LOGINS, indirect=True)
def test_link_works_after_the_first_login(airflow, name):
    run = ask(airflow, name)
    (link,) = run.links(name)
    assert "Log in to Airflow once" in airflow.call(None, "GET", link).text
    log_in(airflow, name)
    assert run.answer(name, channel="link").status_code == 200
    run.advance()
    assert run.received


@pytest.mark.parametrize("had_account", [True, False])
def test_recreated_account_inherits_no_link(airflow, name, had_account):
    """Even if the deleted account never used it, and everything happens within seconds."""
    if had_account:
        log_in(airflow, name)
    run = ask(airflow, name)
    (link,) = run.links(name)
    if not had_account:
        log_in(airflow, name, seconds=3)
    delete_account(airflow, name)
    log_in(airflow, name, seconds=3)
    page = airflow.call(None, "GET", link)
    assert (page.status_code, "an earlier account" in page.text) == (403, True)


def test_account_from_another_process_is_recorded_when_it_uses_a_link(airflow, name):
    """``airflow users create`` does not run the API server's listener."""
    run = ask(airflow, name)
    (link,) = run.links(name)
    with mock.patch.object(first_logins, "record_accounts"):
        log_in(airflow, name)
    assert airflow.call(None, "GET", link).status_code == 200
    delete_account(airflow, name)
    log_in(airflow, name)
    assert airflow.call(None, "GET", link).status_code == 403


def test_account_from_another_process_is_noticed_when_the_api_deletes_it(airflow, name):
    run = ask(airflow, name)
    (link,) = run.links(name)
    with mock.patch.object(first_logins, "record_accounts"):
        log_in(airflow, name)
    assert airflow.call(name, "GET", "/handoff/inbox").status_code == 200
    if airflow.call("admin", "DELETE", f"/auth/fab/v1/users/{name}").status_code == 204:
        del airflow.user_ids[name]
    else:  # Older FAB providers have this endpoint in a Flask app, which takes no token.
        delete_account(airflow, name)
    log_in(airflow, name)
    page = airflow.call(None, "GET", link)
    assert (page.status_code, "an earlier account" in page.text) == (403, True)


def test_recreated_account_inherits_no_vote(airflow, name):
    run = ask(airflow, name, QUORUM)
    log_in(airflow, name)
    assert run.answer(name).status_code == 200
    run.advance()
    delete_account(airflow, name)
    log_in(airflow, name)
    assert run.answer(name).status_code == 403
    assert airflow.call(None, "GET", run.links(name)[-1]).status_code == 403


def test_form_that_the_deleted_account_opened_cannot_be_sent(airflow, name):
    run = ask(airflow, name)
    log_in(airflow, name, seconds=3)
    action, values = Forms(airflow.call(None, "GET", run.links(name)[0]).text).forms[0]
    delete_account(airflow, name)
    log_in(airflow, name, seconds=3)
    assert post_form(airflow, None, action, values | {"option": "Approve"}).status_code == 403


@pytest.mark.parametrize(("is_recreated", "status"), [(False, 200), (True, 403)])
def test_delegation_to_a_user_without_an_account(airflow, name, is_recreated, status):
    run = Run(airflow, APPROVAL, assigned_users=["ada"])
    run.advance()
    run.delegate("ada", name)
    log_in(airflow, name)
    run.advance()
    if is_recreated:
        delete_account(airflow, name)
        log_in(airflow, name)
    assert run.answer(name).status_code == status


@pytest.mark.parametrize("name", ["registration"], indirect=True)
@pytest.mark.parametrize("logs_in_before_the_link", [True, False])
def test_delegation_of_an_earlier_release_survives_a_new_link(airflow, name, logs_in_before_the_link):
    """Release 0.3.0 recorded no first logins."""
    run = Run(airflow, APPROVAL, assigned_users=["ada"])
    run.advance()
    with mock.patch.object(first_logins, "record_accounts"):
        run.delegate("ada", name)
        run.advance()
    airflow.clock.shift(timedelta(hours=1))
    if logs_in_before_the_link:
        log_in(airflow, name)
    first_logins.record_accounts([name])
    if not logs_in_before_the_link:
        log_in(airflow, name)
    assert run.answer(name).status_code == 200


def test_unreadable_record_admits_no_new_account_by_link(airflow, name):
    run = ask(airflow, name)
    log_in(airflow, name)
    Variable.set("handoff_first_logins", "not JSON")
    assert airflow.call(None, "GET", run.links(name)[0]).status_code == 403
    assert run.answer(name).status_code == 200
