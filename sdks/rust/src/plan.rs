//! The definitions of native Dags, as they are used for parsing and at run time.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

/// A finished Dag, for the Dag processor and for its running tasks.
#[derive(Default)]
pub(crate) struct Definition {
    pub(crate) id: String,
    pub(crate) problems: Vec<String>,
    pub(crate) steps: BTreeMap<String, TaskDefinition>,
    /// Defaults by name.
    pub(crate) params: BTreeMap<String, Json>,
    pub(crate) serialized: Json,
}

/// The part of a task's definition that is needed at run time.
pub(crate) struct TaskDefinition {
    pub(crate) downstream: Vec<String>,
    pub(crate) expanded: Vec<(String, Source)>,
    pub(crate) outlets: Vec<String>,
    pub(crate) is_teardown: bool,
}

/// The source of an argument.
#[derive(Clone)]
pub(crate) enum Source {
    Literal(Json),
    Task(String),
}

impl Definition {
    /// Returns the direct downstream tasks to skip: all but the chosen ones, their descendants and teardowns.
    pub(crate) fn tasks_to_skip(&self, task_id: &str, chosen: &[&str]) -> Result<Vec<&str>, String> {
        let downstream_ids = &self.steps[task_id].downstream;
        if let Some(id) = chosen.iter().find(|id| !downstream_ids.iter().any(|next| next == *id)) {
            let downstream_ids = downstream_ids.join(", ");
            return Err(format!(
                "cannot follow {id:?}: the direct downstream tasks of {task_id} are {downstream_ids}"
            ));
        }
        let mut reached: BTreeSet<&str> = BTreeSet::new();
        let mut open: Vec<&str> = chosen.to_vec();
        while let Some(id) = open.pop() {
            if reached.insert(id) {
                open.extend(self.steps[id].downstream.iter().map(String::as_str));
            }
        }
        let left = downstream_ids.iter().map(String::as_str).filter(|id| !reached.contains(id));
        Ok(left.filter(|id| !self.steps[*id].is_teardown).collect())
    }

    /// Returns the entry for `serialized_dags`, with its file location and default queue.
    pub(crate) fn serialize_for_file(&self, file: &str, relative: &str, queue: &str) -> Json {
        let mut entry = self.serialized.clone();
        entry["data"]["dag"]["fileloc"] = file.into();
        entry["data"]["dag"]["relative_fileloc"] = relative.into();
        for task in entry["data"]["dag"]["tasks"].as_array_mut().into_iter().flatten() {
            let task = &mut task["__var"];
            let options = if task["_is_mapped"] == true { &mut task["partial_kwargs"] } else { task };
            if options["queue"].is_null() {
                options["queue"] = queue.into();
            }
        }
        entry
    }
}
