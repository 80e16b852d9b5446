"""The Dags of the managed configuration."""

import random

from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import DAG, task

from airflow_handoff.doctor.dag import doctor_dag
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator

CONTRACT = random.Random(1).randbytes(5_000_000)

doctor = doctor_dag()

with DAG("table"):

    @task.approval(
        row_key="number",
        attachments={"contract.bin": CONTRACT},
        assigned_users=["alice", "nina"],
        required_approvals=2,
        signed_links=True,
        notifiers=[RequestMail(addresses={"alice": "alice@example.org", "nina": "nina@example.org"})],
    )
    def review() -> list[dict]:
        """Pay these invoices?"""
        return [{"number": f"INV-{n}", "city": "Zürich", "amount": n} for n in range(2000)]

    @task
    def pay(rows: list[dict]) -> int:
        return len(rows)

    pay(review())

with DAG("recreated"):
    ApprovalOperator(
        task_id="ask",
        subject="Publish?",
        assigned_users=["uma"],
        signed_links=True,
        notifiers=[RequestMail(addresses={"uma": "uma@example.org"})],
    )

with DAG("votes"):
    ask = ApprovalOperator(task_id="ask", subject="Publish?", required_approvals=9)
    ask >> task(task_id="step")(lambda: None)() >> task(task_id="publish")(lambda: "published")()

with DAG("programs"):

    @task
    def values():
        return [1, 2, 3]

    @task.stub(queue="default")
    def as_stub(): ...

    @task.runtime("python")
    def as_runtime(): ...

    values() >> [as_stub(), as_runtime()]
    BashOperator(task_id="doctor", bash_command="handoff doctor --all --no-probe")

with DAG("too_large"):

    @task.approval(row_key="number")
    def references() -> list[dict]:
        """Publish these references?"""
        return [{"number": n, "reference": CONTRACT[n * 500 : n * 500 + 500].hex()} for n in range(2000)]

    references()
