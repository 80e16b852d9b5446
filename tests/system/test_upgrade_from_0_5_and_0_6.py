"""The requests, drafts and links of releases 0.5.0 and 0.6.0 are finished by the current code."""

from __future__ import annotations

import pytest

from tests.system.browser import Browser
from tests.system.pages import log_in
from tests.system.restored import answer_by_link, database, store_draft, unpause
from tests.system.table_steps import arrive
from tests.upgrade_fixtures.v0_3_0.record import approve
from tests.upgrade_fixtures.v0_5_0.record import TABLE_PAGE
from tests.upgrade_fixtures.v0_6_0.record import build_stack, decide_invoice

pytestmark = pytest.mark.journey


@pytest.fixture(scope="module", params=["0.6.0", pytest.param("0.5.0", marks=pytest.mark.full)])
def release(request):
    """The version that recorded the requests. CI has the latest one."""
    return request.param


@pytest.fixture(scope="module")
def upgraded(release, tmp_path_factory):
    """Airflow with the current code on the recorded database. The Dag ``woken`` stays paused."""
    folder = tmp_path_factory.mktemp("upgrade")
    with database(release, folder) as url, build_stack(folder, url) as stack:
        stack.wait_dag("results")
        unpause(stack, "results")
        yield stack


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
        sha256 = browser.run("return document.querySelector('.files [title]').title")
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


def test_conversation_keeps_its_list_and_first_answer(upgraded, release):
    """Ada had approved A, and B was open."""
    if release == "0.5.0":
        pytest.skip("This fixture has no such conversation.")
    unpause(upgraded, "conversation")
    decide_invoice(upgraded, "B", "Reject")
    decide_invoice(upgraded, "C", "Approve")
    upgraded.wait_tasks("conversation", "open", {"settle": "success"}, timeout=300)
    assert upgraded.xcom("conversation", "open", "settle") == {"A": "Approve", "B": "Reject", "C": "Approve"}
