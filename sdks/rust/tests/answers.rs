//! The answers of a test context.

use std::time::Duration;

use airflow_handoff_sdk::testing::{TestAnswer, TestContext, TestRun};
use airflow_handoff_sdk::{Context, HumanTimeout, Question, TaskError, TaskResult};

fn ask_twice(ctx: &Context, defaults: bool) -> TaskResult<String> {
    let mut question = Question::new("Pay?")
        .options(["Approve", "Reject"])
        .field("amount", &420)
        .field("account", &"sales")
        .assigned_to("1", "ada")
        .assigned_to("2", "grace")
        .timeout(Duration::from_hours(1));
    if defaults {
        question = question.defaults(["Reject"]);
    }
    let first = ctx.ask_human(question)?;
    if first.choice() == "Reject" {
        return Ok(format!("rejected {}", first.timedout));
    }
    ctx.ask_human(Question::new("Booked?"))?;
    let (amount, account): (i64, String) = (first.field("amount")?, first.field("account")?);
    Ok(format!("{amount} {account} {}", first.responded_by.unwrap().1))
}

fn run<const N: usize>(answers: [TestAnswer; N]) -> TestRun<String> {
    TestContext::new().run(|ctx| ask_twice(ctx, false), answers)
}

#[test]
fn function_starts_again_after_each_answer() {
    let mut starts = 0;
    let count_and_ask = |ctx: &Context| {
        starts += 1;
        ask_twice(ctx, false)
    };
    let answers = [TestAnswer::choose("Approve").by("grace").field("amount", 400), TestAnswer::choose("OK")];
    let run = TestContext::new().run(count_and_ask, answers);
    assert_eq!((run.result.unwrap().as_str(), starts), ("400 sales grace", 3));
    assert_eq!(run.asked[1].subject, "Booked?");
}

#[test]
fn timeout_applies_the_defaults_or_fails() {
    let with_defaults = TestContext::new().run(|ctx| ask_twice(ctx, true), [TestAnswer::time_out()]);
    assert_eq!(with_defaults.result.unwrap(), "rejected true");
    let result = run([TestAnswer::time_out()]).result;
    assert!(matches!(result, Err(TaskError::Error(error)) if error.is::<HumanTimeout>()));
}

#[test]
fn mistake_in_the_answers_panics() {
    let approve = || TestAnswer::choose("Approve");
    for (expected, answers) in [
        ("no answer for the question \"Pay?\"", vec![]),
        ("got [\"Yes\"]", vec![TestAnswer::choose("Yes")]),
        ("the choice is one of", vec![approve().and("Reject")]),
        ("\"eve\" is not an assignee", vec![approve().by("eve")]),
        ("no field \"amuont\"", vec![approve().field("amuont", 1)]),
        ("has no timeout", vec![approve(), TestAnswer::time_out()]),
        ("answer 2 was not used", vec![TestAnswer::choose("Reject"), approve()]),
    ] {
        let panic =
            std::panic::catch_unwind(|| drop(TestContext::new().run(|ctx| ask_twice(ctx, false), answers)));
        let message = panic.unwrap_err().downcast::<String>().unwrap();
        assert!(message.contains(expected), "{message}");
    }
}
