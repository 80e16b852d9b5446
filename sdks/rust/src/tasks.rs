use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::context::Context;
use crate::handler::{Body, Handler};
use crate::messages::SCHEMA_VERSION;
use crate::outcome::{Decision, TaskError};
use crate::plan::Definition;
use crate::value::Value;

/// The oldest schema with task arguments and native Dags. Airflow's coordinator uses only the one that a
/// bundle declares, and Airflow 3.4.0 would refuse a later one.
const DECLARED_SCHEMA: &str = "2026-10-30";

pub(crate) type Policy = Box<dyn Fn(&TaskError, &Context) -> Decision + Send + Sync>;

#[derive(Default)]
pub(crate) struct Task {
    pub(crate) body: Option<Body>,
    pub(crate) resumes: BTreeMap<String, Body>,
    pub(crate) policy: Option<Policy>,
}

/// The tasks of a program.
pub struct Tasks {
    pub(crate) tasks: BTreeMap<(String, String), Task>,
    pub(crate) dags: Vec<Arc<Definition>>,
    pub(crate) grace: Duration,
}

impl Default for Tasks {
    fn default() -> Self {
        Self::new()
    }
}

impl Tasks {
    /// Creates an empty set of tasks, and starts to collect `tracing` records.
    pub fn new() -> Tasks {
        crate::logs::install();
        Tasks { tasks: BTreeMap::new(), dags: Vec::new(), grace: crate::cancel::DEFAULT_GRACE_PERIOD }
    }

    /// Sets how long a cancelled task may clean up, rounded up to whole seconds. The default is 3 seconds.
    ///
    /// The coordinator's `kill_grace` is an upper limit.
    pub fn grace_period(mut self, period: Duration) -> Tasks {
        self.grace = period;
        self
    }

    fn entry(&mut self, dag_id: &str, task_id: &str) -> &mut Task {
        self.tasks.entry((dag_id.to_owned(), task_id.to_owned())).or_default()
    }

    /// Registers the function of a task.
    ///
    /// ```
    /// # use airflow_handoff_sdk::{Context, TaskResult, Tasks};
    /// // The arguments of the call in the Dag.
    /// #[derive(serde::Deserialize)]
    /// struct Order {
    ///     unit_price: i64,
    ///     count: Option<i64>,
    /// }
    ///
    /// fn price(_: &Context, order: Order) -> TaskResult<i64> {
    ///     Ok(order.unit_price * order.count.unwrap_or(1))
    /// }
    ///
    /// let tasks = Tasks::new().task("sales", "price", price);
    /// ```
    ///
    /// # Panics
    /// Panics if the task is already registered.
    pub fn task<K>(mut self, dag_id: &str, task_id: &str, body: impl Handler<K>) -> Tasks {
        let previous = self.entry(dag_id, task_id).body.replace(body.into_body().0);
        assert!(previous.is_none(), "task {dag_id}.{task_id} is already registered");
        self
    }

    /// Registers a function that runs after a deferral. Its argument `event` is the trigger's payload.
    ///
    /// If the trigger fails, the function named `__fail__` runs with the argument `error`. Without one, the
    /// try fails.
    ///
    /// # Panics
    /// Panics if the task already has a function with that name.
    pub fn resume<K>(mut self, dag_id: &str, task_id: &str, name: &str, body: impl Handler<K>) -> Tasks {
        let previous = self.entry(dag_id, task_id).resumes.insert(name.to_owned(), body.into_body().0);
        assert!(previous.is_none(), "task {dag_id}.{task_id} already has a resume function {name:?}");
        self
    }

    /// Sets the retry policy of a task.
    pub fn retry_policy(
        mut self,
        dag_id: &str,
        task_id: &str,
        policy: impl Fn(&TaskError, &Context) -> Decision + Send + Sync + 'static,
    ) -> Tasks {
        self.entry(dag_id, task_id).policy = Some(Box::new(policy));
        self
    }

    /// Returns the errors of all Dags, one per line.
    pub(crate) fn describe_problems(&self) -> Option<String> {
        let lines = self
            .dags
            .iter()
            .flat_map(|dag| dag.problems.iter().map(|text| format!("{text} (Dag {})", dag.id)));
        lines.reduce(|all, line| all + "\n" + &line)
    }

    /// Returns the bundle manifest as YAML.
    ///
    /// `source` is the display name of the source.
    pub fn manifest(&self, source: &str) -> String {
        let quote = |text: &str| Value::from(text).to_string();
        let mut dags: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for ((dag_id, task_id), task) in &self.tasks {
            if task.body.is_some() {
                dags.entry(dag_id).or_default().push(task_id);
            }
        }
        let has_native_dags = !self.dags.is_empty();
        let mut text = String::from("airflow_bundle_metadata_version: \"1.0\"\nsdk:\n  language: rust\n");
        text += &format!("  version: {}\n", quote(env!("CARGO_PKG_VERSION")));
        text += &format!("  supervisor_schema_version: {}\n", quote(DECLARED_SCHEMA));
        text += &format!("  newest_schema_version: {}\n", quote(SCHEMA_VERSION));
        text += &format!("source: {}\n", quote(source));
        if has_native_dags {
            text += &format!("entrypoint_path: {}\n", quote(source));
        }
        text += "dags:";
        text += if dags.is_empty() { " {}\n" } else { "\n" };
        for (dag_id, tasks) in dags {
            text += &format!("  {}:\n    tasks:\n", quote(dag_id));
            for task_id in tasks {
                text += &format!("      - {}\n", quote(task_id));
            }
        }
        if self.dags.iter().any(|dag| dag.serialized["approvals"] != serde_json::json!({})) {
            text += "approvals: true\n";
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outcome::TaskResult;

    fn nothing(_: &Context) -> TaskResult<()> {
        Ok(())
    }

    #[test]
    fn the_same_name_resumes_different_tasks() {
        let tasks =
            Tasks::new().resume("dag", "one", "woken", nothing).resume("dag", "two", "woken", nothing);
        assert_eq!(tasks.tasks.len(), 2);
    }

    #[test]
    #[should_panic(expected = "\"woken\"")]
    fn a_second_function_for_a_resume_name_is_an_error() {
        let _ = Tasks::new().resume("dag", "one", "woken", nothing).resume("dag", "one", "woken", nothing);
    }

    #[test]
    #[should_panic(expected = "dag.one")]
    fn a_second_function_for_a_task_is_an_error() {
        let _ = Tasks::new().task("dag", "one", nothing).task("dag", "one", nothing);
    }
}
