"""Lists, pages and messages say where a request comes from, and the search finds what they show."""

from __future__ import annotations

from airflow.sdk.definitions._internal.contextmanager import DagContext
from dev.payments import Payments, add_step
from tests.model.history_pages import read_list_rows, strip_markup
from tests.model.roles import add_user

from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator


def start_run(airflow, name=None, **arguments):
    def build():
        if name:
            DagContext.get_current().dag_display_name = name
        ApprovalOperator(task_id="ask", subject="Pay?", **arguments) >> add_step("pay")

    return Payments(airflow, build)


def test_a_shared_name_gets_the_id_for_those_who_may_read_both_dags(airflow):
    def read_texts(user):
        query = f"dag_id={run.dag_id}&run_id=S&task_id=ask"
        page = strip_markup(airflow.call(user, "GET", f"/handoff/answer?{query}").text)
        email = next(email for email in reversed(airflow.emails) if email["To"].startswith(user))
        return [read_list_rows(run, "inbox", user)[0], page, email.get_body(("plain",)).get_content()]

    other_run = start_run(airflow, "Twin payroll")
    assert "Twin payroll · R" in read_list_rows(other_run, "inbox")[0]
    run = start_run(airflow, "Twin Payroll", assigned_users=["ada", "payroll_clerk"], notifiers=RequestMail())
    add_user(airflow, "payroll_clerk", "Approver", dags=f"DAG:{run.dag_id}")
    assert run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id="S", logical_date=None).is_success
    assert [f"Twin Payroll ({run.dag_id}) · " in text for text in read_texts("ada")] == [True] * 3
    assert ["Twin Payroll · " in text for text in read_texts("payroll_clerk")] == [True] * 3
    assert len(read_list_rows(run, "inbox", "ada", text=f"Twin Payroll ({run.dag_id}) · S")) >= 1
    other_run.answer("ask", "Approve")
    assert f"Twin payroll ({other_run.dag_id})" in read_list_rows(other_run)[0]


def test_the_search_finds_the_current_name_of_the_requester(airflow):
    def count_matches(page, **query):
        texts = ("Rita Novak", "novak pay", "Cleo")
        return [len(read_list_rows(run, page, text=text, **query)) for text in texts]

    run = start_run(airflow)
    airflow.edit_user("rita", last_name="Novak")
    try:
        assert count_matches("inbox") == [1, 1, 0]
        run.answer("ask", "Approve")
        assert count_matches("history") == count_matches("history", since="") == [1, 1, 0]
        assert run.call("admin", "DELETE", run.path).is_success
        assert count_matches("history") == count_matches("history", since="") == [1, 1, 0]
    finally:
        airflow.restore_users()


def test_the_records_of_deleted_dags_are_marked_and_kept_apart(airflow):
    def ask_in_a_new_dag(subject):
        assert airflow.call("admin", "DELETE", f"/api/v2/dags/{run.dag_id}").is_success
        run.deploy(lambda: ApprovalOperator(task_id="ask", subject=subject))
        assert run.call(
            "rita", "POST", run.path.removesuffix("/R"), dag_run_id="R", logical_date=None
        ).is_success
        run.answer("ask", "Approve")

    def read_record_parts(user):
        page = airflow.call(user, "GET", f"/handoff/record?dag_id={run.dag_id}&run_id=R&task_id=ask")
        parts = map(strip_markup, page.text.partition("<main")[2].split("Another process, which was deleted"))
        return [
            ({word for word in ("Pay?", "Hire?", "Buy?") if word in part}, "Deleted process" in part)
            for part in parts
        ]

    run = start_run(airflow)
    run.answer("ask", "Approve")
    ask_in_a_new_dag("Hire?")
    ask_in_a_new_dag("Buy?")
    expected = [({"Buy?"}, False), ({"Hire?"}, True), ({"Pay?"}, True)]
    assert [({row.split()[0]}, "Deleted process" in row) for row in read_list_rows(run)] == expected
    assert read_record_parts("admin") == expected
    assert read_record_parts("ada") == expected[:1]
