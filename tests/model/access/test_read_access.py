"""Which role gets data from which GET route. A new route needs a row."""

from __future__ import annotations

import hashlib
import io
from typing import NamedTuple

import pytest
from airflow.models import Log
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import Payments, add_step
from fastapi.openapi.utils import get_openapi
from sqlalchemy import func, select
from tests.model.release import build_page_url, open_page
from tests.model.roles import add_user
from tests.unit.spreadsheets import read_sheets

from airflow_handoff import _workbook
from airflow_handoff._airflow import apiserver
from airflow_handoff._store import audit_log, records
from airflow_handoff.decorators import Question
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.operators.hitl import ApprovalOperator
from airflow_handoff.server.api.rest import build_api_app
from airflow_handoff.server.pages.app import build_pages_app
from airflow_handoff.server.presentation.stages import describe_earlier_stages
from airflow_handoff.server.services.users.respondents import find_unauthorized_recipients

PENDING, DECIDED, FILE = "Buy a zeppelin", "Sell the lighthouse", "The scanned offer"
COMMENT = "The keeper has retired"
RUN_ID = "read_access"

ADMINS = {"admin"}
APPROVERS = ADMINS | {"local_approver"}
AUDITORS = ADMINS | {"local_auditor"}
READERS = APPROVERS | AUDITORS
#: The others have the same roles for another Dag, or no permission at all.
LOGGED_IN = READERS | {"foreign_approver", "foreign_auditor", "without_role"}


class Read(NamedTuple):
    """A URL whose response contains *text* for exactly these users."""

    route: str
    query: str
    text: str
    users: set[str]


RUN = "dag_id={dag_id}&run_id={run_id}"
REQUEST = "/v1/dags/{dag_id}/runs/{run_id}/requests/{task_id}"
READS = [
    Read("/v1/runs/{run_id}", "", "purchase", READERS),
    Read("/v1/dags/{dag_id}/runs/{run_id}", "", "purchase", READERS),
    Read("/v1/requests", "dag_id={dag_id}", PENDING, READERS),
    Read("/v1/pending", "", PENDING, READERS),
    Read("/v1/pending", "dag_id={dag_id}", PENDING, READERS),
    Read("/v1/inbox", "", PENDING, READERS),
    Read("/v1/inbox", "dag_id={dag_id}", PENDING, READERS),
    Read(REQUEST, "", PENDING, READERS),
    Read(REQUEST, "earlier=true", DECIDED, READERS),
    Read(REQUEST + "/files", "", "offer.txt", READERS),
    Read(REQUEST + "/files/{sha256}", "", FILE, READERS),
    Read("/v1/audit", "dag_id={dag_id}", "disposal", AUDITORS),
    Read("/v1/audit", "run_id={run_id}", "disposal", AUDITORS),
    Read("/v1/audit", "dag_id={dag_id}&full=true", DECIDED, AUDITORS),
    Read("/v1/audit/entries", "dag_id={dag_id}", DECIDED, AUDITORS),
    Read("/v1/audit/entries", "cursor={cursor}&limit={entry_count}", DECIDED, AUDITORS),
    Read("/v1/health", "", "findings", ADMINS),
    Read("/v1/delegations", "", "delegations", LOGGED_IN),
    Read("/v1/service", "", "guard_airflow_api", LOGGED_IN),
    Read("/answer", RUN + "&task_id=purchase", PENDING, READERS),
    Read("/file", RUN + "&task_id=purchase&sha256={sha256}", FILE, READERS),
    Read("/file", RUN + "&task_id=disposal&sha256={sha256}", FILE, set()),
    Read("/record", RUN + "&task_id=disposal", DECIDED, READERS),
    Read("/record", RUN + "&task_id=disposal", COMMENT, AUDITORS),
    Read("/ask-again", RUN + "&task_id=disposal", DECIDED, READERS),
    Read("/inbox", "", PENDING, APPROVERS),
    Read("/inbox", "view=all", PENDING, READERS),
    Read("/next", "", "task_id=purchase", APPROVERS),
    Read("/badge.svg", "fresh=1", ">1<", APPROVERS),
    Read("/progress", RUN, PENDING, APPROVERS),
    Read("/progress/next", RUN, "task_id=purchase", APPROVERS),
    Read("/progress", "dag_id={dag_id}&run_id=R", "has finished", READERS),
    Read("/history", "", DECIDED, READERS),
    Read("/history", "dag={dag_id}", DECIDED, READERS),
    Read("/history/export", "dag={dag_id}", DECIDED, AUDITORS),
    Read("/history/export.csv", "dag={dag_id}", DECIDED, AUDITORS),
    Read("/out-of-office", "", "<form", APPROVERS | {"foreign_approver"}),
]
#: Three redirects, and the routes that a token authorizes instead of a role.
ROUTES_WITHOUT_ROLES = {"/", "/to/{packed}", "/leave", "/link", "/link/file"}


def build_requests():
    @task.approval(subject=PENDING)
    def purchase():
        return Question(result="Pay", attachments={"offer.txt": FILE.encode()})

    ApprovalOperator(task_id="disposal", subject=DECIDED, comment=True) >> purchase()


@pytest.fixture(scope="module")
def url_values(airflow):
    """The parameters for a Dag with a finished run, and another with a decided and a pending request."""
    airflow.delete_requests()
    with create_session() as session:
        cursor = session.scalar(select(func.max(Log.id))) or 0
    run, other = (Payments(airflow, lambda: add_step("work")) for _ in range(2))
    run.deploy(build_requests)
    runs_path = run.path.removesuffix("/R")
    run.call("rita", "POST", runs_path, dag_run_id=RUN_ID, logical_date=None).raise_for_status()
    run.path = f"{runs_path}/{RUN_ID}"
    run.answer("disposal", "Approve", comment=COMMENT)
    for role in ("Approver", "Auditor"):
        add_user(airflow, f"local_{role.lower()}", role, dags=f"DAG:{run.dag_id}")
        add_user(airflow, f"foreign_{role.lower()}", role, dags=f"DAG:{other.dag_id}")
    airflow.user_ids["without_role"] = airflow.add_user("without_role", "Public")
    # Another test adds entries of a Dag that the local auditor may not read.
    entry_count = len(audit_log.read_raw_entries(None, cursor, limit=100))
    sha256 = hashlib.sha256(FILE.encode()).hexdigest()
    return {
        "dag_id": run.dag_id,
        "run_id": RUN_ID,
        "task_id": "purchase",
        "sha256": sha256,
        "cursor": cursor,
        "entry_count": entry_count,
    }


def read_content(response):
    assert response.status_code < 500, response.text
    if response.headers.get("content-type") == _workbook.MEDIA_TYPE:
        return str(read_sheets(io.BytesIO(response.content)))
    return response.headers.get("location", "") + response.text


@pytest.mark.parametrize("read", READS, ids=lambda read: f"{read.route}?{read.query}")
def test_only_permitted_roles_get_the_data(airflow, url_values, read):
    url = f"/handoff{read.route}?{read.query}".format(**url_values)
    responses = {}
    for user in (None, *LOGGED_IN):
        responses[user] = airflow.call(user, "GET", url, follow_redirects=False)
        airflow.delete_user_settings()  # The next user would pass over a reserved request.
    assert {user for user, response in responses.items() if read.text in read_content(response)} == read.users


def test_every_route_is_listed(airflow):
    routes = [*build_api_app().app.routes, *build_pages_app().app.routes]
    paths = get_openapi(title="Handoff", version="1", routes=routes)["paths"]
    readable = {path for path, methods in paths.items() if "get" in methods}
    assert readable == {read.route for read in READS} | ROUTES_WITHOUT_ROLES


@pytest.mark.parametrize(
    ("url", "text"),
    [
        ("/v1/audit?dag_id={dag_id}&search=lighthouse", "disposal"),
        (REQUEST + "?iteration=7", "There is no task instance"),
    ],
    ids=["search", "existence"],
)
def test_audit_permission_alone_reveals_no_request(airflow, url_values, request, url, text):
    name = f"without_{request.node.callspec.id}"
    add_user(airflow, name, "Auditor", without="HITL Detail")
    url = "/handoff" + url.format(**url_values)
    assert text in airflow.call("local_auditor", "GET", url).text
    assert text not in airflow.call(name, "GET", url).text


def test_request_is_not_sent_to_a_user_who_may_not_read_it(url_values):
    users = map(Respondent.from_value, ("local_approver", "foreign_approver"))
    assert find_unauthorized_recipients(users, url_values["dag_id"]) == ["foreign_approver"]


def test_message_names_earlier_requests_only_to_their_readers(airflow, url_values):
    record = records.read_request(url_values["dag_id"], RUN_ID, "purchase", -1)
    for name in ("local_approver", "foreign_approver"):
        lines = describe_earlier_stages(record, Respondent(id=airflow.user_ids[name], name=name))
        assert (DECIDED in str(lines)) == (name in APPROVERS)


def test_export_needs_the_permission_to_read_requests(airflow, url_values):
    add_user(airflow, "log_reader", "Auditor", without="HITL Detail")
    response = airflow.call("log_reader", "GET", f"/handoff/history/export?dag={url_values['dag_id']}")
    assert DECIDED not in read_content(response)


@pytest.mark.parametrize("may_read_runs", [True, False])
def test_pages_show_the_run_only_to_its_readers(airflow, monkeypatch, may_read_runs):
    """FAB shows a request only to readers of its run, but other auth managers decide separately."""
    may_access = apiserver.may_access

    def may_access_entity(user, method, entity, dag_id):
        return may_read_runs if entity == "RUN" else may_access(user, method, entity, dag_id)

    monkeypatch.setattr(apiserver, "may_access", may_access_entity)
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?"))
    run_link = f'/dags/{run.dag_id}/runs/R"'
    page = open_page(run, build_page_url(run, "ask"))
    assert (run_link in page.response.text) == may_read_runs
    confirmation = page.press("Approve")
    assert "Answer saved" in confirmation.text
    assert (run_link in confirmation.response.text) == may_read_runs


@pytest.mark.usefixtures("url_values")
def test_refused_mark_names_the_approval_only_to_users_who_may_edit_the_run(airflow):
    run = Payments(
        airflow, lambda: ApprovalOperator(task_id="takeover", subject="Buy?", assigned_users=["ada"])
    )
    for user in ("bob", "foreign_approver"):
        response = run.call(user, "PATCH", run.path, state="success")
        assert (response.status_code, "takeover" in response.text) == (403, user == "bob")


def test_refused_callback_names_the_dag_only_to_its_readers(airflow, url_values):
    url = f"/handoff/v1/runs/{RUN_ID}/callbacks/purchase"
    for user, status in (("local_auditor", 403), ("foreign_approver", 404)):
        response = airflow.call(user, "POST", url, json={"status": "success"})
        assert (response.status_code, url_values["dag_id"] in response.text) == (status, status == 403)


@pytest.mark.usefixtures("url_values")
def test_export_names_the_gaps_of_a_dag_only_to_its_auditors(airflow, configure):
    configure("guard_airflow_api", "False")
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?"))
    run.answer("ask", "Approve")

    def list_readers(text):
        url = f"/handoff/history/export?dag={run.dag_id}"
        return [
            user
            for user in ("admin", "foreign_auditor")
            if text in read_content(airflow.call(user, "GET", url))
        ]

    assert list_readers(f"{run.dag_id}/ask (1)") == ["admin"]
    airflow.call("admin", "DELETE", f"/api/v2/dags/{run.dag_id}").raise_for_status()
    assert list_readers("Pay?") == ["admin"]
    url = f"/handoff/v1/audit?dag_id={run.dag_id}&full=true"
    assert [airflow.call(user, "GET", url).is_success for user in ("admin", "foreign_auditor")] == [
        True,
        False,
    ]
