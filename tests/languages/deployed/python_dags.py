"""Python Dags that depend on programs."""

from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, Asset, task

with DAG("consumer", schedule=[Asset("s3://books/ledger/")]):
    EmptyOperator(task_id="read")

with DAG("plain_command"):

    @task.stub(queue="programs")
    def count():
        """Run a command that does not use an SDK."""

    count()
