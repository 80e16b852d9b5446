"""A native Dag in which two of three approvers must approve a payment, by email."""

from datetime import timedelta

from airflow_handoff_sdk import Param, approval, dag, task

ADDRESSES = {user: f"{user}@example.org" for user in ("alice", "bob", "carol", "operator")}


@dag
def payment_python():
    """Pay after two approvals."""

    @task
    def total():
        return 4200

    @task
    def pay(amount: int):
        return amount

    approved = approval(
        "approve",
        subject="Pay this amount?",
        value=total(),
        assigned_users=["alice", "bob", "carol"],
        required_approvals=2,
        allow_self_approval=False,
        signed_links=True,
        params={"account": Param("operations", type="string")},
        notifiers=[{"type": "email", "addresses": ADDRESSES}],
        remind_after=timedelta(hours=4),
        escalation=[{"after": timedelta(hours=24), "users": ["operator"]}],
    )
    pay(approved)


payment_python()
