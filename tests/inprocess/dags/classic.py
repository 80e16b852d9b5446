"""The flow of taskflow.py, written with the standard provider's operators."""

import inspect
from datetime import timedelta

from airflow.providers.standard.operators.hitl import (
    ApprovalOperator,
    HITLBranchOperator,
    HITLEntryOperator,
    HITLOperator,
)
from airflow.providers.standard.operators.python import PythonOperator
from airflow.sdk import DAG, Param

# Older releases of the standard provider limit the wait with execution_timeout.
HAS_RESPONSE_TIMEOUT = "response_timeout" in inspect.signature(HITLOperator.__init__).parameters
TIMEOUT_ARGUMENT = "response_timeout" if HAS_RESPONSE_TIMEOUT else "execution_timeout"


def propose(ti):
    form = ti.xcom_pull(task_ids="hand_in")["params_input"]
    proposal = {"purpose": form["purpose"], "amount": min(form["amount"], 500)}
    ti.xcom_push(key="proposal", value=proposal)
    return f"{proposal['purpose']}: {proposal['amount']} EUR"


def pay(ti):
    return ti.xcom_pull(task_ids="propose", key="proposal")["amount"]


def book(ti):
    return f"booked under {ti.xcom_pull(task_ids='account')['chosen_options'][0]}"


with DAG("classic", schedule=None):
    hand_in = HITLEntryOperator(
        task_id="hand_in",
        subject="Hand in an expense",
        params={
            "purpose": Param("Train to the customer", type="string", minLength=3),
            "amount": Param(100, type="integer", minimum=1, maximum=5000),
        },
    )
    propose_it = PythonOperator(task_id="propose", python_callable=propose)
    check = ApprovalOperator(
        task_id="check",
        subject="Approve this expense",
        body="{{ ti.xcom_pull(task_ids='propose') }}",
    )
    account = HITLOperator(
        task_id="account",
        subject="Which account?",
        options=["travel", "office"],
        defaults="office",
        **{TIMEOUT_ARGUMENT: timedelta(days=2)},
    )
    when = HITLBranchOperator(
        task_id="when",
        subject="Pay now or with the next salary?",
        body="{{ ti.xcom_pull(task_ids='propose', key='proposal')['amount'] }} EUR",
        options=["pay_now", "pay_later"],
    )
    pay_now = PythonOperator(task_id="pay_now", python_callable=pay)
    pay_later = PythonOperator(task_id="pay_later", python_callable=pay)
    done = PythonOperator(task_id="done", python_callable=book, trigger_rule="none_failed_min_one_success")

    hand_in >> propose_it >> check >> account >> when >> [pay_now, pay_later] >> done
