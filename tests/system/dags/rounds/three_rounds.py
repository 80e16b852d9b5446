"""A reply that takes three rounds, and other output of a model that is hard to display."""

from airflow.sdk import DAG
from dev.samples.texts import LETTER

from airflow_handoff.decorators import Question, task
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import HITLOperator

FIRST_DRAFT = (
    "***Sorry!*** Dear <customer name>, your lamp arrived damaged. Your balance is -50 EUR as of today."
)


def rewrite(context, comment, review):
    """Repeat the first draft, as a cache does, and fail once before the third."""
    if comment != "Fix the sign":
        return Question(result=FIRST_DRAFT)
    if context["ti"].try_number == 1:
        raise ConnectionError("429 Too Many Requests")
    return Question(result=review.result.replace("-50", "50"))


with DAG("three_rounds"):

    @task.approval(
        edit=True,
        markdown=True,
        assigned_users=["alice", "bob"],
        required_approvals=2,
        revise=rewrite,
        max_rounds=3,
        retries=1,
        retry_delay=0,
        event_notifiers=RequestMail(addresses={"alice": "alice@example.org", "bob": "bob@example.org"}),
    )
    def reply() -> str:
        """Send this reply?"""
        return FIRST_DRAFT

    @task.approval(row_key="id", allow_exclude=True)
    def failures() -> list:
        """Accept these failed tests?"""
        name = "test.shop.accepted_values_stg_orders_status__placed__shipped__completed__returned"
        return [
            {"id": f"{name}.{number}", "rows": number, "note": "\u3000\u3000很抱歉。"} for number in range(8)
        ]

    reply()
    failures()
    drafts = [LETTER[:300].replace("Dear", greeting) for greeting in ("Dear", "Hello", "Good morning")]
    HITLOperator(task_id="choice", subject="Which draft?", options=drafts)
