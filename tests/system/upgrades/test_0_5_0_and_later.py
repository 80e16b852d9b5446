"""The requests, drafts, links and programs of release 0.5.0 and later are finished by the current code."""

from __future__ import annotations

import hashlib

import pytest
from dev.receivers import build_smtp_environment, run_mail_server
from tests.system.browser import Browser
from tests.system.pages import log_in
from tests.system.restored import FIXTURES, answer_by_link, database, read_recorded_link, store_draft, unpause
from tests.system.table_steps import arrive
from tests.tiers import mark_full
from tests.upgrade_fixtures.v0_3_0.record import approve
from tests.upgrade_fixtures.v0_5_0.record import TABLE_PAGE
from tests.upgrade_fixtures.v0_7_0.record import decide_invoice, is_reminder_shown, wait_for_question
from tests.upgrade_fixtures.v0_8_0.record import PASSWORD, answer_question
from tests.upgrade_fixtures.v0_9_0.record import CORRECTED
from tests.upgrade_fixtures.v0_11_0.record import reserve_next_request
from tests.upgrade_fixtures.v0_12_0 import record as v0_12_0
from tests.upgrade_fixtures.v0_13_0 import record as v0_13_0
from tests.upgrade_fixtures.v0_14_0 import record as v0_14_0

pytestmark = pytest.mark.journey

#: What Ada decides about the invoices of each conversation.
DECISIONS = {"A": "Approve", "B": "Reject", "C": "Approve"}
EARLIER_RELEASES = ("0.13.0", "0.12.0", "0.11.0", "0.10.0", "0.9.0", "0.8.0", "0.7.0", "0.6.0", "0.5.0")


@pytest.fixture(scope="module", params=["0.14.0", *mark_full(*EARLIER_RELEASES)])
def release(request):
    """The version that recorded the requests. CI has the latest one."""
    return request.param


@pytest.fixture(scope="module")
def mail_server(release):
    """A port, and the emails that arrive there after the upgrade from this release."""
    with run_mail_server() as server:
        yield server


@pytest.fixture(scope="module")
def upgraded(release, mail_server, tmp_path_factory):
    """Airflow with the current code on the recorded database. Only the Dag ``results`` is unpaused."""
    folder = tmp_path_factory.mktemp("upgrade")
    folder_name = "v0_7_0" if release in ("0.5.0", "0.6.0") else "v" + release.replace(".", "_")
    bundles = FIXTURES / folder_name / "bundles"
    env = build_smtp_environment(mail_server[0])
    build_stack = {"0.14.0": v0_14_0, "0.13.0": v0_13_0}.get(release, v0_12_0).build_stack
    with database(release, folder) as url, build_stack(folder, url, bundles, **env) as stack:
        stack.wait_dag("results")
        unpause(stack, "results")
        yield stack


def require_run(stack, dag_id):
    """Skip the test if the release has recorded no run of a Dag."""
    stack.wait_dag(dag_id)
    if not stack.get(f"dags/{dag_id}/dagRuns")["dag_runs"]:
        pytest.skip(f"This fixture has no run of {dag_id}.")


def resume_run(stack, dag_id):
    """Unpause a Dag with a recorded run."""
    require_run(stack, dag_id)
    unpause(stack, dag_id)


def wait_for_retry(stack, task_id):
    """Return the result of a task of the Dag ``retries``, which its second attempt must produce."""
    instances = stack.wait_tasks("retries", "open", {task_id: "success"}, timeout=300)
    assert instances[task_id]["try_number"] == 2
    return stack.xcom("retries", "open", task_id)


def approve_and_describe(stack, task_id):
    """Cast the second vote, and return what the downstream task received."""
    approve(stack, task_id, "grace")
    stack.wait_tasks("results", "open", {f"describe_{task_id}": "success"}, timeout=300)
    return stack.xcom("results", "open", f"describe_{task_id}")


@pytest.mark.needs("chromium", "chromedriver")
def test_table_keeps_its_draft_other_fields_and_first_vote(upgraded, release):
    """Ada had corrected A and excluded C. Grace's changes to A and B are restored, but not sent."""
    with Browser() as browser:
        log_in(browser, upgraded, "grace")
        store_draft(browser, "v" + release.replace(".", "_"))
        browser.open(upgraded.url + TABLE_PAGE)
        arrive(browser, "Your unsent changes were restored")
        form = browser.run("return Object.fromEntries(new FormData(document.forms.answer))")
        sha256 = browser.run(
            "return document.querySelector('.technical').textContent.match(/SHA-256 (\\w+)/)[1]"
        )
    assert form["c-1-0"] == "1,234.50"
    assert [name for name in form if name.startswith("x-")] == ["x-0", "x-2"]
    other_fields = upgraded.client("grace").get(
        f"/handoff/v1/dags/results/runs/open/requests/table/files/{sha256}"
    )
    assert other_fields.json()["values"] == {"contract": "x" * 210_000}
    assert approve_and_describe(upgraded, "table") == ["A 99.95", "B 80.00", 210_000]


def test_retry_recovers_both_votes(upgraded):
    """The retry computes the same digest."""
    assert approve_and_describe(upgraded, "table_retried") == ["A 99.95", "B 80.00", 10]
    assert upgraded.task_instance("results", "open", "table_retried")["try_number"] == 2


def test_summary_counts_an_earlier_approval_and_one_by_an_earlier_link(upgraded):
    """Ada had approved the desks, and has a link for the chairs."""
    link = upgraded.xcom("results", "open", "linked", "link")
    assert answer_by_link(upgraded, link, "Approve").status_code == 200
    upgraded.wait_tasks("results", "open", {"pay_summary": "success"}, timeout=300)
    assert upgraded.xcom("results", "open", "summary")["approved"] == 2


def test_once_is_not_repeated(upgraded):
    """Its result is in the task state store."""
    assert upgraded.answer("results", "open", "charged", "yes", user="ada").status_code == 200
    upgraded.wait_tasks("results", "open", {"charged": "success"}, timeout=300)
    assert upgraded.xcom("results", "open", "charged") == ["before the upgrade", "yes"]


def test_rejection_counts_for_a_task_that_a_reminder_had_woken(upgraded):
    """The Dag was paused, so the task is still scheduled."""
    assert upgraded.task_instance("woken", "open", "reminded")["state"] == "scheduled"
    assert upgraded.answer("woken", "open", "reminded", "Reject", user="ada").status_code == 200
    unpause(upgraded, "woken")
    upgraded.wait_tasks("woken", "open", {"reminded": "success", "pay": "skipped"}, timeout=300)


@pytest.mark.parametrize("dag_id", ["conversation", "program"])
def test_conversation_keeps_its_list_and_first_answer(upgraded, dag_id):
    """Ada had approved A, and B was open. The program's bundle is the recorded one."""
    resume_run(upgraded, dag_id)
    decide_invoice(upgraded, dag_id, "B", "Reject")
    decide_invoice(upgraded, dag_id, "C", "Approve")
    upgraded.wait_tasks(dag_id, "open", {"settle": "success"}, timeout=300)
    assert upgraded.xcom(dag_id, "open", "settle") == DECISIONS


def test_rejection_stands_although_the_rule_has_become_true(upgraded):
    """Ada had rejected, and the task had failed before it read her answer."""
    resume_run(upgraded, "retries")
    assert wait_for_retry(upgraded, "rejected")["chosen_options"] == ["Reject"]
    upgraded.wait_tasks("retries", "open", {"deploy": "skipped"})


def test_correction_stands_although_the_rule_has_become_true(upgraded):
    """Ada had corrected 100 to 60."""
    resume_run(upgraded, "retries")
    assert wait_for_retry(upgraded, "corrected") == {"amount": 60}


def test_table_needs_its_second_vote_although_the_rule_has_become_true(upgraded):
    """Ada had corrected A and excluded C."""
    resume_run(upgraded, "retries")
    upgraded.wait_tasks("retries", "open", {"table": upgraded.suspended_state}, timeout=300)
    upgraded.answer("retries", "open", "table", "Approve", user="grace").raise_for_status()
    upgraded.wait_tasks("retries", "open", {"describe": "success"}, timeout=300)
    assert upgraded.xcom("retries", "open", "describe") == ["A 99.95", "B 80.00"]


def test_retry_of_a_conversation_asks_only_the_last_question(upgraded):
    """Ada had approved A and rejected B."""
    resume_run(upgraded, "retries")
    decide_invoice(upgraded, "retries", "C", "Approve")
    assert wait_for_retry(upgraded, "settle") == DECISIONS


def test_retry_of_a_program_asks_again(upgraded):
    """Ada had chosen red, but a program recovers no answers. Its bundle is the recorded archive."""
    resume_run(upgraded, "retries")
    wait_for_question(upgraded, "retries", "program")
    upgraded.answer("retries", "open", "program", "blue", user="ada").raise_for_status()
    assert wait_for_retry(upgraded, "program") == "blue"


def test_timeline_keeps_a_reminder(upgraded):
    """The finished task copies its time from the recorded state to the outcome."""
    resume_run(upgraded, "reminder")
    assert is_reminder_shown(upgraded)
    upgraded.answer("reminder", "open", "reminded", "Approve", user="ada").raise_for_status()
    assert upgraded.wait_run("reminder", "open") == "success"
    assert is_reminder_shown(upgraded)


@pytest.mark.parametrize("task_id", ["resumed", "retried"])
def test_second_round_keeps_its_correction(upgraded, task_id):
    """The text is displayed differently now, but has the same digest."""
    resume_run(upgraded, "rounds")
    page = upgraded.client("grace").get(f"/handoff/answer?dag_id=rounds&run_id=open&task_id={task_id}")
    assert "<del>20</del><ins>200</ins>" in page.text
    answer_question(upgraded, "rounds", task_id, "Approve", user="grace")
    instances = upgraded.wait_tasks("rounds", "open", {task_id: "success"}, timeout=300)
    assert instances[task_id]["try_number"] == (2 if task_id == "retried" else 1)
    assert upgraded.xcom("rounds", "open", task_id) == CORRECTED


@pytest.mark.full
def test_second_round_leads_to_a_third(upgraded):
    """Grace requests changes, and both approve the next draft."""
    resume_run(upgraded, "rounds")
    answer_question(upgraded, "rounds", "revised", "Reject", user="grace", comment="Thanks.")
    for user in ("ada", "grace"):
        answer_question(upgraded, "rounds", "revised", "Approve", user=user)
    upgraded.wait_tasks("rounds", "open", {"revised": "success"}, timeout=300)
    assert upgraded.xcom("rounds", "open", "revised").endswith("Thanks.")


@pytest.mark.parametrize("task_id", ["retried", *mark_full("resumed")])
def test_stored_draft_keeps_its_vote_and_attachment(upgraded, task_id):
    """The digest of that second draft has no body. Calling the model again would give another text."""
    resume_run(upgraded, "sources")
    page = upgraded.client("grace").get(f"/handoff/answer?dag_id=sources&run_id=open&task_id={task_id}")
    assert "cracked shade" in page.text
    answer_question(upgraded, "sources", task_id, "Approve", user="grace")
    instances = upgraded.wait_tasks("sources", "open", {task_id: "success"}, timeout=300)
    assert instances[task_id]["try_number"] == (2 if task_id == "retried" else 1)
    assert upgraded.xcom("sources", "open", task_id) == "Recorded: We refund 20 EUR."


def test_attachment_is_served_and_approved(upgraded):
    """It is in the database until 0.11.0. Grace's recorded reservation has expired."""
    resume_run(upgraded, "team")
    assert "dag_id=team" in reserve_next_request(upgraded, "grace")
    sha256 = hashlib.sha256(hashlib.shake_256(b"scan").digest(80_000)).hexdigest()
    scan = upgraded.client("grace").get(f"/handoff/v1/dags/team/runs/open/requests/scan/files/{sha256}")
    assert hashlib.sha256(scan.content).hexdigest() == sha256
    answer_question(upgraded, "team", "scan", "Approve", user="grace")
    upgraded.wait_tasks("team", "open", {"scan": "success"}, timeout=300)
    assert upgraded.xcom("team", "open", "scan") == {"total": "12.50", "note": None}


def test_retry_restores_a_draft_with_an_attached_string(upgraded):
    """Ada had approved that second draft."""
    resume_run(upgraded, "team")
    answer_question(upgraded, "team", "reply", "Approve", user="grace")
    assert upgraded.wait_tasks("team", "open", {"reply": "success"}, timeout=300)["reply"]["try_number"] == 2
    assert upgraded.xcom("team", "open", "reply") == "Recorded: We refund 20 EUR."


def test_answer_inside_once_stays_there(upgraded):
    """The next question has the same subject."""
    resume_run(upgraded, "team")
    decide_invoice(upgraded, "team", "B", "Reject")
    decide_invoice(upgraded, "team", "C", "Approve")
    upgraded.wait_tasks("team", "open", {"settle": "success"}, timeout=300)
    assert upgraded.xcom("team", "open", "settle") == ["Recorded: Approve", "Reject", "Approve"]


@pytest.fixture(params=["resumed", *mark_full("retried", "cleared")])
def continued(upgraded, request):
    """The ID of a Dag whose tasks resume, fail once as they resume, or are all cleared before that."""
    dag_id = request.param
    require_run(upgraded, dag_id)
    if dag_id == "cleared" and upgraded.get(f"dags/{dag_id}")["is_paused"]:
        upgraded.clear(dag_id, "open", list(upgraded.states(dag_id, "open")))
    unpause(upgraded, dag_id)
    return dag_id


def wait_for_result(stack, dag_id, task_id):
    """Return the result of a task, which takes a second attempt unless it has just resumed."""
    instances = stack.wait_tasks(dag_id, "open", {task_id: "success"}, timeout=300)
    assert instances[task_id]["try_number"] == (1 if dag_id == "resumed" else 2)
    return stack.xcom(dag_id, "open", task_id)


def test_undelivered_email_arrives_once(upgraded, continued, mail_server):
    """The mail server was down when the request opened."""

    def list_recipients():
        return sorted(mail["To"] for mail in mail_server[1] if f"({continued})" in mail["Subject"])

    upgraded.until("both emails", lambda: len(list_recipients()) >= 2, timeout=300)
    answer_question(upgraded, continued, "mailed", "Approve")
    assert wait_for_result(upgraded, continued, "mailed")["chosen_options"] == ["Approve"]
    assert list_recipients() == ["ada@example.org", "grace@example.org"]


def test_link_works_until_its_task_is_cleared(upgraded, continued, release):
    """Ada rejects with the link, or else approves after a login."""
    link = read_recorded_link(release, continued)
    wait_for_question(upgraded, continued, "linked")
    is_saved = answer_by_link(upgraded, link, "Reject").is_success
    assert is_saved == (continued != "cleared")
    if not is_saved:
        answer_question(upgraded, continued, "linked", "Approve")
    assert wait_for_result(upgraded, continued, "linked")["chosen_options"] == [
        "Reject" if is_saved else "Approve"
    ]


def test_equal_questions_keep_their_own_answers(upgraded, continued):
    """Ada had approved the first of two questions about A. A clear discards that."""
    if continued == "cleared":
        decide_invoice(upgraded, continued, "A", "Approve")
    decide_invoice(upgraded, continued, "A", "Reject")
    decide_invoice(upgraded, continued, "B", "Approve")
    assert wait_for_result(upgraded, continued, "settle") == ["Approve", "Reject", "Approve"]


def test_typed_password_is_released_unless_its_task_is_cleared(upgraded, continued):
    """Ada had typed it with the first of two votes, which 0.8.0 recorded unmasked and 0.9.0 encrypted."""
    if continued == "cleared":
        answer_question(upgraded, continued, "account", "Approve")
    answer_question(upgraded, continued, "account", "Approve", user="grace")
    expected = "proposed-example" if continued == "cleared" else PASSWORD
    assert wait_for_result(upgraded, continued, "account") == {"login": "reports", "password": expected}


def test_program_reads_the_files_of_its_recorded_bundle(upgraded, continued):
    """Its retry recovers no answer."""
    if continued == "retried":
        answer_question(upgraded, continued, "program", "USD")
    answer_question(upgraded, continued, "program", "CHF")
    assert float(wait_for_result(upgraded, continued, "program")) == 0.94


@pytest.mark.full
@pytest.mark.parametrize("continued", ["cleared"], indirect=True)
def test_cleared_request_names_the_earlier_rejection(upgraded, continued):
    """It also stops ``approve_if``, which has become true."""
    wait_for_question(upgraded, continued, "rejected")
    page = upgraded.client("grace").get(f"/handoff/answer?dag_id={continued}&run_id=open&task_id=rejected")
    assert "ada rejected it" in page.text
    answer_question(upgraded, continued, "rejected", "Approve", user="grace")
    assert wait_for_result(upgraded, continued, "rejected")["chosen_options"] == ["Approve"]
