"""Try the guards and cluster policies on a small Dag, because Airflow can change what they look up."""

from __future__ import annotations

import importlib
from collections.abc import Iterator
from types import ModuleType

from airflow.sdk import DAG, BaseOperator, task_group

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.doctor.finding import UPGRADE_ADVICE, DoctorFinding
from airflow_handoff.hitl.guards import graph, stored_rules
from airflow_handoff.hitl.guards.decisions import Evidence, InstanceDecision
from airflow_handoff.hitl.guards.start_check import StartCheck

#: Imported when a check runs, so that a failure becomes a finding.
_OPERATORS = "airflow_handoff.operators.hitl"
_KINDS = {"ask": "decision", "ask_each": "decision", "summary": "summary", "pay": None}


def check_guards_work() -> Iterator[DoctorFinding]:
    """Load the guards, and check that a small Dag that this Airflow serializes would be guarded."""
    try:
        for name in ("middleware.marks", "middleware.records", "services.tasks.starts"):
            importlib.import_module(f"airflow_handoff.server.{name}")
        from airflow_handoff._supervisor.serialization import dump_dag

        dag = _build_sample_dag(importlib.import_module(_OPERATORS))
        problems = list(_find_graph_problems(graph.read_graph(dump_dag(dag))))
    except Exception as error:
        problems = [f"Dags with approvals cannot run, but other Dags can: {type(error).__name__}: {error}"]
    if problems:
        yield DoctorFinding("airflow-incompatible", "error", "guards", "; ".join(problems), UPGRADE_ADVICE)


def _build_sample_dag(hitl: ModuleType) -> DAG:
    @task_group
    def rounds() -> None:
        hitl.HITLOperator(task_id="review", subject="Accept?", options=["Accept", "Revise"])

    dag = DAG("handoff_doctor", auto_register=False)
    with dag:
        approval = hitl.ApprovalOperator(task_id="ask", subject="Pay?")
        approval >> BaseOperator(task_id="prepare") >> BaseOperator(task_id="pay")
        approvals = hitl.ApprovalOperator.partial(task_id="ask_each").expand(subject=["Pay?"])
        approvals >> hitl.ApprovalSummaryOperator(task_id="summary")
        if HAS_REGIONS:
            rounds.loop(max_iterations=2)
    dag.resolve_template_files()  # type: ignore[no-untyped-call]
    return dag


def _find_graph_problems(dag_graph: graph.Graph | None) -> Iterator[str]:
    pending_evidence = {"ask": Evidence({-1: InstanceDecision("deferred")})}
    if dag_graph is None or not StartCheck(dag_graph, "pay").evaluate(pending_evidence, -1):
        yield "a task after a pending approval would start"
        return
    nodes = dag_graph.nodes
    for task_id, kind in _KINDS.items():
        if nodes[task_id].kind != kind:
            yield f"the sample task {task_id} is not recognized as a {kind or 'plain task'}"
        if kind == "decision" and stored_rules.find_record(nodes[task_id].arguments) is None:
            yield f"the rules of the sample task {task_id} are missing from the serialized Dag"
    if not nodes["ask_each"].is_mapped:
        yield "a mapped approval is not recognized as mapped"
    if HAS_REGIONS and not any(node.kind == "gate" and node.loop for node in nodes.values()):
        yield "the gate of a loop is not recognized"


def check_policies_reach_subclasses() -> Iterator[DoctorFinding]:
    """Check that a rule which a cluster policy assigns applies to a subclass."""
    try:
        hitl = importlib.import_module(_OPERATORS)
        subclass = type("SiteApproval", (hitl.ApprovalOperator,), {"__module__": "site_operators"})
        approval = subclass(task_id="ask", subject="Pay?", dag=DAG("handoff_doctor", auto_register=False))
        approval.required_approvals = 2
        is_applied = hitl.get_argument(approval, "required_approvals") == 2
        problem = None if is_applied else "a rule that a cluster policy assigns does not apply to subclasses"
    except Exception as error:
        problem = f"a rule cannot be assigned to an approval: {type(error).__name__}: {error}"
    if problem:
        yield DoctorFinding("airflow-incompatible", "error", "cluster policies", problem, UPGRADE_ADVICE)
