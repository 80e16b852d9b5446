//! A native Dag in which two of three approvers must approve a payment, by email.

use std::time::Duration;

use airflow_handoff_sdk::{ApprovalPolicy, Context, Dag, EscalationStep, Notifier, TaskResult};
use serde_json::{json, Value as Json};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(serde::Deserialize)]
struct Payment {
    approval: Json,
}

fn pay(_: &Context, payment: Payment) -> TaskResult<String> {
    let account = payment.approval["params_input"]["account"].as_str().ok_or("the account is missing")?;
    Ok(format!("paid from {account}"))
}

fn main() -> std::process::ExitCode {
    let addresses = ["alice", "bob", "carol", "operator"].map(|user| (user, format!("{user}@example.org")));
    let policy = ApprovalPolicy::new("Pay {{ ti.xcom_pull(task_ids='total') }}?")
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
    let approval = dag.approval_with("approve", policy).after(total);
    dag.task("pay", pay).arg("approval", approval);
    dag.run()
}
