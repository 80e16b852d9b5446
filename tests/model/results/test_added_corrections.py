"""Adding to the corrections of a table from the CLI and the client, and undoing those of another approver."""

from __future__ import annotations

from decimal import Decimal

import httpx
import pytest
from click.testing import CliRunner
from tests.model.reviews import Review, payments, released

from airflow_handoff.client import HandoffClient, cli
from airflow_handoff.client.errors import InvalidUse, NotOpen
from airflow_handoff.notifications.smtp import RequestMail

pytestmark = pytest.mark.full


def client_of(run, user, before_answer=lambda: None):
    """Return a client that reaches the deployment in this process."""

    def forward(request):
        if request.method != "GET":
            before_answer()
        headers = {"content-type": "application/json"}
        path = request.url.raw_path.decode()
        response = run.airflow.call(user, request.method, path, content=request.content, headers=headers)
        run.airflow.advance(run.dag_id)
        return httpx.Response(response.status_code, json=response.json())

    return HandoffClient("http://testserver", "token", transport=httpx.MockTransport(forward))


def approve(run, monkeypatch, user, *arguments):
    """Run ``handoff approve``."""
    monkeypatch.setattr(cli, "create_client", lambda _connection: client_of(run, user))
    server = ["--url", "http://testserver", "--token", "token"]
    return CliRunner().invoke(cli.approve, [f"{run.dag_id}/R/review", *server, *arguments])


def messages(airflow, user):
    """Return the texts of the emails to a user."""
    emails = (email for email in airflow.emails if f"{user}@" in email["To"])
    return [" ".join(email.get_body("plain").get_content().split()) for email in emails]


def test_the_cli_and_the_client_keep_earlier_corrections(airflow, monkeypatch):
    run = payments(airflow, 5, required_approvals=2)
    excluded = {"INV-4101": "Fraud", "INV-4104": "Unclear"}
    run.approve("ada", row_changes={"INV-4100": {"due": "2027-03-01"}}, excluded_rows=excluded)
    options = ["--change", "INV-4100", '{"amount": "7.00"}', "--exclude", "INV-4102", "Paid"]
    result = approve(run, monkeypatch, "bob", *options, "--include", "INV-4104")
    assert result.exit_code == 0, result.exception
    changes = {"INV-4103": {"amount": Decimal("8.10")}}
    client_of(run, "cleo").approve_with_corrections(f"{run.dag_id}/R/review", changes=changes)
    run.approve("ada")
    paid = released(run)
    assert list(paid) == ["INV-4100", "INV-4103", "INV-4104"]
    assert (paid["INV-4100"].amount, paid["INV-4100"].due.month) == (7, 3)
    assert paid["INV-4103"].amount == Decimal("8.10")
    with pytest.raises(NotOpen):
        client_of(run, "cleo").approve_with_corrections(f"{run.dag_id}/R/review", changes=changes)


def test_a_concurrent_correction_is_not_undone(airflow):
    run = payments(airflow, 3, required_approvals=2)
    client = client_of(run, "bob", lambda: run.approve("ada", excluded_rows={"INV-4101": "Fraud"}))
    with pytest.raises(NotOpen):
        client.approve_with_corrections(f"{run.dag_id}/R/review", exclude={"INV-4102": "Paid"})
    assert [vote["by"] for vote in run.request()["votes"]] == ["ada"]


def test_invalid_row_options_send_nothing(airflow, monkeypatch):
    run = payments(airflow, 3, edit=False)
    for arguments, message in (
        (["--change", "INV-4100", "amount=5"], "Expected --change ROW"),
        (["--change", "INV-4100", '{"amount": "5"}'], "no table whose rows can be corrected"),
        (["--include", "INV-4100"], "is not excluded"),
        (["--include", "INV-4100", "--exclude", "INV-4100", "No"], "both excluded and included"),
        (["--exclude", "INV-4100", "No", "--set", "excluded_rows={}"], "would replace"),
        (["review", "--exclude", "INV-4100", "No"], "require REQUEST"),
    ):
        error = approve(run, monkeypatch, "ada", *arguments).exception
        assert (type(error), message in str(error)) == (InvalidUse, True)
    assert run.state("review") == "pending"


@pytest.mark.parametrize("assignees", [["ada", "bob", "cleo"], None])
def test_an_approver_is_told_that_their_exclusion_was_undone(airflow, assignees):
    mail = RequestMail(addresses={user: f"{user}@example.org" for user in ("ada", "bob", "cleo")})
    run = payments(airflow, 3, required_approvals=2, assigned_users=assignees, notifiers=[mail])
    run.approve("ada", excluded_rows={"INV-4101": "Fraud"})
    airflow.emails.clear()
    run.approve("bob", excluded_rows={"INV-4102": "Paid"})
    (message,) = messages(airflow, "ada")
    assert "Bob Example undid or replaced your exclusion of INV-4101." in message
    assert "undid" not in "".join(messages(airflow, "cleo"))
    run.approve("cleo")
    assert list(released(run)) == ["INV-4100", "INV-4101"]


def test_only_restoring_a_fields_old_value_undoes_its_correction(airflow):
    mail = RequestMail(addresses={"ada": "ada@example.org"})
    run = Review(airflow, {"amount": 5, "note": "a"}, edit=True, required_approvals=3, notifiers=[mail])
    run.approve("ada", amount=6)
    airflow.emails.clear()
    run.approve("bob", note="b")
    assert messages(airflow, "ada") == []
    run.approve("cleo", amount=5)
    assert "Cleo Example undid or replaced your correction of amount." in messages(airflow, "ada")[0]
