# Every private member, serialized field and class name of Airflow that Handoff uses, under the module that defines or
# writes it. `handoff doctor` reports those that the code of that module no longer has, and finds imports by itself.
# tests/unit/doctor/test_imports.py finds the names in the source, and says what to add or remove.
airflow.dag_processing.dagbag: [_importer_registry, _validate_executor_fields]
airflow.jobs.scheduler_job_runner:
  [_AIRFLOW_PROCESS_CONTEXT, _get_num_times_stuck_in_queued, _process_executor_events, _verify_integrity_if_dag_changed]
airflow.models.dag: [_dag_display_property_value]
airflow.models.variable: [_val]
airflow.providers.smtp.hooks.smtp: [_smtp_client]
airflow.providers.standard.operators.trigger_dagrun: [TriggerDagRunOperator]
airflow.sdk._shared.observability.metrics.stats: [_factory]
airflow.sdk.bases.decorator: [_airflow_is_task_decorator]
airflow.sdk.bases.operator:
  [_BaseOperator__instantiated, _airflow_from_mapped, _lock_for_execution, _post_execute_hook, _pre_execute_hook]
airflow.sdk.bases.skipmixin: [SkipMixin]
airflow.sdk.bases.xcom: [_get_xcom_db_ref, _load, _set_xcom_in_db, _store]
airflow.sdk.coordinators._subprocess: [_build_dag_file_command, _build_execute_task_command, _set_scan_roots]
airflow.sdk.definitions._internal.templater: [_render_nested_template_fields]
airflow.sdk.definitions.mappedoperator: [_disallow_kwargs_override, _expand_called, _get_specified_expand_input]
airflow.sdk.definitions.param: [DagParam]
airflow.sdk.definitions.taskgroup: [_expand_input]
airflow.sdk.execution_time.context: [_get_worker_state_store_backend, _unwrap_external_ref, _wrap_external_ref]
airflow.sdk.execution_time.coordinator: [_created_coordinators, _queue_to_coordinator]
airflow.sdk.execution_time.supervisor:
  - _Client
  - _api_client
  - _deserialize_request
  - _execution_timeout_enforce_at
  - _execution_timeout_seconds
  - _exit_code
  - _get_target_loggers
  - _handle_request
  - _last_heartbeat_attempt
  - _on_child_started
  - _pending_terminal_state_msg
  - _prepare_ti_context
  - _rendered_map_index
  - _send_heartbeat_if_needed
  - _send_new_log_fd
  - _send_terminal_state_msg
  - _serialize_response
  - _should_retry
  - _subprocess_schema_version
  - _terminal_state
  - _upload_logs
airflow.sdk.execution_time.task_runner: [_push_xcom_if_needed, _ti_context_from_server]
airflow.sdk.serde: [_extra_allowed, _match]
airflow.serialization.serialized_objects:
  - _arg_bindings
  - _can_skip_downstream
  - _expand_input_attr
  - _group_id
  - _is_empty
  - _is_mapped
  - _operator_extra_links
  - _operator_name
  - _task_display_name
  - _task_module
airflow.timetables._cron: [_timezone]
airflow.timetables.trigger: [_timetables]
