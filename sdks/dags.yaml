# The options of native Dags and their tasks, from which scripts/generate.py generates the code of each SDK.
# The names are Airflow's argument names. `key` is the name in a serialized Dag, if it differs.
# Timestamps and durations are serialized as seconds.
dag:
  description: {type: text, says: "The description that is shown next to the Dag's name."}
  display_name: {type: text, key: dag_display_name, says: "The name that the UI shows instead of the Dag ID."}
  doc_md: {type: text, says: "Markdown documentation for the Dag's page."}
  tags: {type: texts, says: "Tags for filtering Dags in the UI."}
  start_date: {type: moment, says: "The earliest time for which a run is scheduled."}
  end_date: {type: moment, says: "The latest time for which a run is scheduled."}
  catchup: {type: flag, says: "Whether to schedule the runs that were missed since the start date."}
  max_active_runs: {type: count, says: "The maximum number of concurrent runs."}
  max_active_tasks: {type: count, says: "The maximum number of concurrent tasks in one run."}
  max_consecutive_failed_dag_runs: {type: count, says: "The number of consecutive failed runs after which the Dag is paused."}
  dagrun_timeout: {type: duration, says: "The maximum duration of a run."}
  fail_fast: {type: flag, says: "Whether the first task failure stops the run."}
  is_paused_upon_creation: {type: flag, says: "Whether the Dag is paused when it is first parsed."}
task:
  display_name: {type: text, key: _task_display_name, says: "The name that the UI shows instead of the task ID."}
  doc_md: {type: text, says: "Markdown documentation for the task's page."}
  owner: {type: text, says: "The owner of the task."}
  queue: {type: text, says: "The queue, which `[sdk] queue_to_coordinator` maps to a coordinator. Defaults to the Dag's queue."}
  retries: {type: count, says: "How many times a failed task is retried."}
  retry_delay: {type: duration, says: "The delay before a retry."}
  max_retry_delay: {type: duration, says: "The maximum delay with exponential backoff."}
  retry_exponential_backoff: {type: number, says: "The factor by which the delay grows with each retry."}
  execution_timeout: {type: duration, says: "The maximum duration of one try."}
  trigger_rule: {type: text, says: "The condition for running the task, such as `all_success`, `one_failed` or `none_failed`."}
  depends_on_past: {type: flag, says: "Whether the task must have succeeded in the previous run."}
  wait_for_downstream: {type: flag, says: "Whether its direct downstream tasks must also have succeeded in the previous run."}
  pool: {type: text, says: "The pool in which the task runs."}
  pool_slots: {type: count, says: "The number of pool slots that the task uses."}
  priority_weight: {type: count, says: "The task's priority. Tasks with a higher weight start first."}
  on_failure_fail_dagrun: {type: flag, says: "Whether the failure of a teardown task fails the run."}
  max_active_tis_per_dag: {type: count, says: "The maximum number of concurrent instances across all runs."}
  max_active_tis_per_dagrun: {type: count, says: "The maximum number of concurrent instances in one run."}
# Fragments of a serialized Dag. Each becomes a function in every SDK, and `$word` becomes a parameter.
fragments:
  # Airflow accepts any string for these, and then never runs the task or the Dag.
  trigger_rules: [all_success, all_failed, all_done, all_done_min_one_success, all_done_setup_success, one_success, one_failed, one_done, none_failed, none_skipped, always, none_failed_min_one_success, all_skipped]
  schedule_presets: ["@once", "@continuous", "@hourly", "@daily", "@weekly", "@monthly", "@quarterly", "@yearly", "@annually", "@midnight"]
  param: {__class: airflow.sdk.definitions.param.Param, default: $value, description: $description, schema: $schema, source: null}
  # Any task can call `follow`. The scheduler reads its decision after a clear only with `_can_skip_downstream`.
  task: {task_id: $id, task_type: $kind, _task_module: airflow_handoff_sdk, ui_color: "#fff", ui_fgcolor: "#000", template_fields: [], is_stub: true, _can_skip_downstream: true, downstream_task_ids: $downstream}
  mapped_task: {_is_mapped: true, _disallow_kwargs_override: false, _expand_input_attr: op_kwargs_expand_input, op_kwargs_expand_input: {type: dict-of-lists, value: $lists}, partial_kwargs: $options}
  xcom_reference: {__type: xcomref, __var: {task_id: $id, key: return_value}}
  task_group: {_group_id: $id, group_display_name: "", prefix_group_id: true, tooltip: "", ui_color: CornflowerBlue, ui_fgcolor: "#000", children: $children, upstream_group_ids: [], downstream_group_ids: [], upstream_task_ids: [], downstream_task_ids: []}
  asset: {__type: asset, __var: {name: $name, uri: $name, group: asset, extra: {}}}
  dependency: {source: $source, target: $target, label: $name, dependency_type: asset, dependency_id: $key}
  null_timetable: {__type: airflow.timetables.simple.NullTimetable, __var: {}}
  once_timetable: {__type: airflow.timetables.simple.OnceTimetable, __var: {}}
  continuous_timetable: {__type: airflow.timetables.simple.ContinuousTimetable, __var: {}}
  cron_timetable: {__type: airflow.timetables.trigger.CronTriggerTimetable, __var: {expression: $expression, timezone: $timezone, interval: 0.0, run_immediately: false}}
  delta_timetable: {__type: airflow.timetables.trigger.DeltaTriggerTimetable, __var: {delta: $seconds, interval: 0.0}}
  asset_timetable: {__type: airflow.timetables.simple.AssetTriggeredTimetable, __var: {asset_condition: {__type: asset_all, objects: $assets}, batch_asset_events: true}}
  asset_condition: {__type: asset, name: $name, uri: $name, group: asset, extra: {}}
