//! Fails with an error in which a password crosses character 500, after a NUL.

use airflow_handoff_sdk::{Context, TaskResult, Tasks};

fn leak(ctx: &Context) -> TaskResult<()> {
    let password = ctx.connection("db")?.password.unwrap_or_default();
    Err(format!("\0{}{password} was refused", "x".repeat(480)).into())
}

fn main() -> std::process::ExitCode {
    Tasks::new().task("d", "t", leak).run()
}
