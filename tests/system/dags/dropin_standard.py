"""Dags in the styles of public repositories, written for the standard provider.

``dropin_handoff.py`` runs this file again with only the import changed.
"""

from __future__ import annotations

import inspect
from datetime import timedelta

from airflow.providers.standard.operators import hitl as standard
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.providers.standard.operators.hitl import (
    ApprovalOperator,
    HITLBranchOperator,
    HITLEntryOperator,
    HITLOperator,
)
from airflow.sdk import DAG, BaseNotifier, Param, TaskGroup, task

SIDE = "standard" if ApprovalOperator.__module__.startswith("airflow.") else "handoff"
# Before Airflow 3.4, a busy scheduler fails a task that resumes before it has noticed the suspension.
SOON = timedelta(seconds=45)


def limit_wait(timeout):
    """Return the timeout argument that the installed standard provider accepts."""
    if "response_timeout" in inspect.signature(standard.HITLOperator.__init__).parameters:
        return {"response_timeout": timeout}
    return {"execution_timeout": timeout}


def dag(name, **options):
    return DAG(f"dropin_{name}_{SIDE}", schedule=None, **options)


@task
def record(answer):
    user = answer["responded_by_user"]
    return [answer["chosen_options"], answer["params_input"], user and user["name"]]


@task
def draft():
    return {"title": "Release notes", "text": "Faster imports.\nFewer bugs.", "score": 0.93}


with dag("review_text"):
    review = ApprovalOperator(
        task_id="ask",
        subject="Publish {{ ti.xcom_pull('draft').title }}?",
        body="{{ ti.xcom_pull('draft').text }}\n\nSee https://example.org/notes",
        params={"comment": Param("", type="string", description="Why?")},
    )
    draft() >> review
    record(review.output)

with dag("reason"):
    review = HITLOperator(
        task_id="ask",
        subject="Send the campaign?",
        options=["Send", "Hold"],
        defaults="Hold",
        **limit_wait(timedelta(hours=1)),
        params={"why": Param("", type="string"), "comment": Param(None, type=["null", "string"])},
    )
    record(review.output)

with dag("reject"):
    review = ApprovalOperator(task_id="ask", subject="Repair 12 rows?", params={"comment": ""})
    review >> EmptyOperator(task_id="repair") >> EmptyOperator(task_id="report", trigger_rule="all_done")


class RecordedApproval(ApprovalOperator):
    def execute_complete(self, context, event):
        return HITLOperator.execute_complete(self, context, event)


with dag("either_answer"):
    record(RecordedApproval(task_id="ask", subject="Promote the model?").output)

with dag("required_param", params={"table": Param(type="string")}):
    review = ApprovalOperator(task_id="ask", subject="Drop the table?")
    review >> task(task_id="drop")(lambda params: params["table"])()

with dag("own_page", params={"note": " "}):
    review = ApprovalOperator(task_id="ask", subject="Go?")
    record(review.output)

with dag("timeout"):
    review = HITLOperator(
        task_id="ask", subject="Send?", options=["Send", "Hold"], defaults=["Hold"], **limit_wait(SOON)
    )
    task(task_id="chosen")(lambda answer: answer["chosen_options"])(review.output)

with dag("no_default"):
    ApprovalOperator(task_id="ask", subject="Go?", **limit_wait(SOON)) >> EmptyOperator(task_id="go")

with dag("branch"):
    choose = HITLBranchOperator(
        task_id="ask",
        subject="Which quarters?",
        options=["First", "Second", "Third"],
        options_mapping={"First": "q1", "Second": "q2", "Third": "q3"},
        multiple=True,
    )
    join = EmptyOperator(task_id="join", trigger_rule="none_failed_min_one_success")
    choose >> [EmptyOperator(task_id=name) for name in ("q1", "q2", "q3")] >> join

with dag("indirect_branch"):
    choose = HITLBranchOperator(task_id="ask", subject="Next?", options=["retrain", "deploy"])
    choose >> EmptyOperator(task_id="retrain")
    choose >> EmptyOperator(task_id="package") >> EmptyOperator(task_id="deploy")


class Thresholds(HITLEntryOperator):
    @property
    def serialized_params(self):
        return {"limit": self.params.get_param("limit").serialize()}


with dag("own_form"):
    limit = Param(None, type=["null", "integer"], title="Row limit", description="Empty means all.")
    record(Thresholds(task_id="ask", subject="Limit?", params={"limit": limit}).output)


class LinkNotifier(BaseNotifier):
    template_fields = ("message",)

    def __init__(self, message):
        super().__init__()
        self.message = message

    def notify(self, context):
        link = HITLOperator.generate_link_to_ui_from_context(
            context=context, base_url="https://airflow.example", options=["Approve"]
        )
        self.log.info("%s %s", self.message, link)


def remember(context):
    context["ti"].xcom_push("seen", dict(context["task"].params))


defaults = {"owner": "data", "retries": 0, "execution_timeout": timedelta(hours=1), "params": {"ticket": ""}}
with dag("default_args", default_args=defaults, user_defined_macros={"team": "Finance"}):
    review = ApprovalOperator(
        task_id="ask",
        subject="{{ team }}: close the books?",
        notifiers=LinkNotifier("{{ task.subject }} {{ task.options }}"),
        assigned_users={"id": "admin", "name": "admin"},
        on_success_callback=remember,
    )
    record(review.output)

with dag("native", render_template_as_native_obj=True):
    review = HITLOperator(
        task_id="ask",
        subject="Score {{ ti.xcom_pull('draft').score }}",
        options=["1", "2", "3"],
        defaults="2",
        params={"tags": Param(["a"], type="array"), "urgent": Param(False, type="boolean")},
    )
    draft() >> review
    record(review.output)

with dag("mapped"):
    reviews = ApprovalOperator.partial(task_id="ask").expand(subject=["Fix A?", "Fix B?"])
    task(task_id="count")(lambda answers: len(list(answers)))(reviews.output)

with dag("stages"):
    with TaskGroup("intake"):
        entry = HITLEntryOperator(
            task_id="form", subject="Amount?", params={"amount": Param(1, type="number", minimum=0)}
        )
    review = ApprovalOperator(
        task_id="ask",
        subject="Pay {{ ti.xcom_pull('intake.form').params_input.amount }}?",
        fail_on_reject=True,
    )
    entry >> review >> EmptyOperator(task_id="pay")
    review >> EmptyOperator(task_id="alert", trigger_rule="one_failed")
