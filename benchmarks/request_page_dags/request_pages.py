"""The README's ``release`` Dag, and the same requests with 1,000 tasks directly after the approval."""

from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG

from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    HITLBranchOperator,
    HITLEntryOperator,
    HITLOperator,
)

for dag_id, task_count in (("release", 0), ("large_release", 1000)):
    with DAG(dag_id):
        region = HITLOperator(task_id="region", subject="Which region?", options=["EU", "US"])
        notes = HITLEntryOperator(task_id="notes", subject="What is new?", params={"summary": "Bug fixes"})
        approve = ApprovalOperator(task_id="approve", subject="Release?")
        route = HITLBranchOperator(task_id="route", subject="What next?", options=["announce", "wait"])
        (
            [region, notes]
            >> approve
            >> route
            >> [EmptyOperator(task_id="announce"), EmptyOperator(task_id="wait")]
        )
        approve >> [EmptyOperator(task_id=f"deploy_{number}") for number in range(task_count)]
