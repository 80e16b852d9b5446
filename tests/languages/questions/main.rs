//! Asks the questions in the XCom of `script`, and pushes the bodies for which it gets an answer.

use airflow_handoff_sdk::{Context, Field, Question, TaskError, TaskResult, Tasks};
use serde::Deserialize;

#[derive(Deserialize)]
struct Script {
    strict: Option<bool>,
    catches: bool,
    ending: Option<String>,
    questions: Vec<Item>,
}

#[derive(Deserialize)]
struct Item {
    subject: String,
    body: String,
    options: Vec<String>,
    value: i64,
    description: String,
    users: Vec<String>,
}

fn ask_questions(ctx: &Context) -> TaskResult<()> {
    let script: Script = ctx.xcom("script").get()?.expect("the test provides a script");
    for item in script.questions {
        let mut question = Question::new(item.subject).body(&item.body).options(item.options);
        if let Some(strict) = script.strict {
            question = question.strict(strict);
        }
        for name in &item.users {
            question = question.assigned_to(name, name);
        }
        let field = Field::new().value(&item.value).description(item.description);
        match ctx.ask_human(question.form("value", field).defaults(["Approve"])) {
            Err(TaskError::Fail(_)) if script.catches => continue,
            result => result?,
        };
        ctx.push("used", &item.body)?;
    }
    match script.ending.as_deref() {
        Some("skip") => Err(TaskError::skip("nothing to pay")),
        Some("reschedule") => ctx.reschedule(std::time::Duration::from_secs(60)),
        _ => Ok(()),
    }
}

fn run_tool(ctx: &Context, name: &str) -> TaskResult<()> {
    let question = Question::new(format!("Allow {name}?")).options(["Yes", "No"]);
    if ctx.ask_human(question)?.choice() == "Yes" {
        ctx.push("used", &name)?;
    }
    Ok(())
}

fn race_tools(ctx: &Context) -> TaskResult<()> {
    std::thread::scope(|scope| {
        let threads = ["delete", "read"].map(|name| scope.spawn(move || run_tool(ctx, name)));
        threads.into_iter().try_for_each(|thread| thread.join().expect("no tool panics"))
    })
}

fn forget_question(ctx: &Context) -> TaskResult<()> {
    let _ = run_tool(ctx, "read");
    Ok(())
}

fn main() -> std::process::ExitCode {
    Tasks::new()
        .task("questions", "ask", ask_questions)
        .task("questions", "race", race_tools)
        .task("questions", "forget", forget_question)
        .run()
}
