//! A native Dag in which two of three approvers must approve a payment, by email.

use std::time::Duration;

use airflow_handoff_sdk::{ApprovalPolicy, Context, Dag, EscalationStep, Notifier};
use serde_json::{Value as Json, json};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(serde::Deserialize)]
struct Payment {
    amount: i64,
}

fn main() -> std::process::ExitCode {
    let addresses = ["alice", "bob", "carol", "operator"].map(|user| (user, format!("{user}@example.org")));
    let policy = ApprovalPolicy::new("Pay this amount?")
        .assigned_users(["alice", "bob", "carol"])
        .required_approvals(2)
        .allow_self_approval(false)
        .signed_links(true)
        .param("account", json!({"type": "string", "default": "operations"}))
        .notifier(Notifier::new("email").option("addresses", Json::from_iter(addresses)))
        .remind_after(4 * HOUR)
        .escalation(EscalationStep::after(24 * HOUR).users(["operator"]));
    let dag = Dag::new("payment_rust");
    let total = dag.task("total", |_: &Context| Ok(4200));
    let approval = dag.approve_value("approve", total, policy);
    dag.task("pay", |_: &Context, payment: Payment| Ok(payment.amount)).arg("amount", approval);
    dag.run()
}
