"""What a language model writes, each for two approvers."""

from dataclasses import dataclass
from datetime import date

from airflow.sdk import DAG
from dev.samples.texts import LETTER, QUERY, write_report

from airflow_handoff.decorators import Question, task
from airflow_handoff.notifications.smtp import RequestMail

APPROVERS = {
    "assigned_users": ["alice", "bob"],
    "required_approvals": 2,
    "event_notifiers": RequestMail(addresses={"bob": "bob@example.org"}),
}
PARAGRAPHS = LETTER.split("\n\n")


@dataclass
class Candidate:
    traffic_percent: int
    metrics: dict
    trained: date
    experiment: str
    api_key: str


with DAG("model_output"):

    @task.approval(edit=True, **APPROVERS)
    def reply() -> str:
        """Send this reply to Mira Holm?"""
        return LETTER.replace("\n", "\r\n")

    @task.approval(edit=True, markdown=True, **APPROVERS)
    def report() -> str:
        """Publish the weekly report?"""
        return f"{write_report(1000, seed=1)} We refund 20 EUR.\n\n{write_report(1000, seed=2)}"

    @task.approval(edit=True, **APPROVERS)
    def query() -> Question:
        """Run this query?"""
        return Question(result=QUERY, before=QUERY.replace("sum(", "avg("))

    @task.approval(edit=["summary", "alternatives"], **APPROVERS)
    def chat() -> dict:
        """Close this chat?"""
        messages = [
            {"role": "user", "content": "Bonjour\u00a0! Ma lampe est cassée ⚠️ 👩‍💻"},
            {"role": "assistant", "content": LETTER},
        ]
        return {"messages": messages, "summary": PARAGRAPHS[2], "alternatives": PARAGRAPHS[1:4:2]}

    @task.approval(row_key="ticket", edit=["reply"], allow_exclude=True, **APPROVERS)
    def replies() -> list[dict]:
        """Send these replies?"""
        return [
            {"ticket": f"T-{number}", "reply": LETTER, "link": f"https://desk.example/t/{number}"}
            for number in range(1, 31)
        ]

    @task.approval(edit=["traffic_percent"], **APPROVERS)
    def metrics() -> Candidate | Question:
        """Promote this model?"""
        current = Candidate(5, {"auc": 0.912, "lift": 2.1}, date(2026, 11, 2), "https://ml.example/7", "k-1")
        candidate = Candidate(
            20, {"auc": 0.934, "bias": None}, date(2027, 1, 1), "https://ml.example/8", "k-2"
        )
        return Question(result=candidate, before=current)

    for review in (reply, report, query, chat, replies, metrics):
        review()
