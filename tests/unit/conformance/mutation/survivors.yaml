# The mutations that no case catches, as regular expressions for `Model.field:kind` under their reason. The first match
# applies. A mutation that changes the traffic of a case must be listed by its exact name.

# These do not change what Airflow stores or does.
harmless:
  An empty collection and null mean the same here.:
  - AwaitInputTask.next_kwargs:drop-if-falsy
  - DagRun.conf:drop-if-falsy
  - (TIRunContext|DeferTask).(\w+_kwargs|xcom_keys_to_clear|arg_bindings):drop-if-falsy
  - (CreateHITLDetailPayload.(body|defaults|params)|(AssetEventResponse|ConnectionResult).extra):drop-if-falsy
  Airflow uses the current time instead.:
  - TaskState.end_date:drop
  The value is never empty or 0.:
  - \w+.(key|name|uri|type|dag_id|run_id|task_id|conn_id|conn_type|classpath|next_method):drop-if-falsy
  - \w+.(fileloc|level|options|try_number|subject|limit|timeout):drop-if-falsy
  - HITLUser.id:drop-if-falsy
  Airflow's database or validation has a limit that is as narrow.:
  - \w+.(map_index|try_number|mapped_length|port|task_reschedule_count|limit):int32
  - \w+.(dag_id|run_id|task_id|rendered_map_index):255-characters
  - \w+.(dag_id|task_id):trim
  - GetConnection.conn_id:(255-characters|trim)
  - ConnectionResult.extra:trim
  - (LogRecord.level|AssetProfile.type):(ascii|255-characters|trim)
  The reply only repeats or acknowledges the request.:
  - (HITLDetailRequestResult|OKResponse).\w+:.*
  - (VariableResult.key|XComResult.key|ConnectionResult.conn_id):.*
  It repeats a field of `ti`, or only Python's task runner needs it.:
  - DagRun.(dag_id|run_id):.*
  - BundleInfo.\w+:.*
  - StartupDetails.(dag_rel_path|bundle_info|sentry_integration):.*
  - TIRunContext.(variables|connections|multi_team):.*

# These are accepted: no input makes a target's tasks show them. To cover one, add an instruction to the task `probe`.
beyond_the_target:
  It describes where an asset event came from or what it started. Tasks read the extra and the timestamp.:
  - AssetEventResponse.(id|asset|created_dagruns|source_\w+|partition_key):.*
  - (AssetResponse|DagRunAssetReference).\w+:.*
  - AssetResult.(group|extra):.*
  It is metadata of the run or the attempt, which few SDKs expose and which does not select a task's data.:
  - DagRun.(start_date|end_date|clear_number|run_type|state|triggering_user_name|note|team_name):.*
  - StartupDetails.start_date:.*
  - TaskInstance.(dag_version_id|hostname|context_carrier|queue):.*
  - TIRunContext.(max_tries|start_date|expanded_ti_count|first_task_reschedule_start_date):.*
  - \w+ArgBinding.(value_schema|from_default):.*
  It belongs to partitions, loops or Dag results, for which the SDKs have no common API.:
  - DagRun.(partition_key|partition_date|consumed_asset_events):.*
  - GetAssetEventByAsset.(partition_key|partition_key_regexp_pattern):.*
  - (TIRunContext.loop|TaskInstance.region_\w+|\w+.loop_decision|SetXCom.dag_result):.*
  - GetXCom(SequenceSlice)?.previous_iteration:.*
  Most SDKs offer this option only as a raw request, whose fields the user writes.:
  - GetAssetEventByAsset.(extra|uri):.*
  - (GetPreviousTI.(logical_date|state)|PreviousTIResult.task_instance):.*
  - GetXCom(SequenceSlice)?.(include_prior_dates|start|stop|step):.*
  - DeferTask.queue:.*
  It affects only a label or a message.:
  - \w+.rendered_map_index:.*
  - (DagFileParsingResult.import_errors|ErrorResponse.detail|PutVariable.description|TaskState.retry_reason):.*
  - (LogRecord.(event|logger)|RetryTask.retry_reason):(drop-if-falsy|trim)
  - LogRecord.logger:(ascii|255-characters)
  Each SDK chooses what it keeps while it waits for an answer. The cases check that the answer arrives.:
  - AwaitInputTask.next_kwargs:drop
  - AwaitInputTask.next_kwargs:.*
  It is a name in the program's code, which is short and ASCII in practice.:
  - \w+.(key|name|dag_id|task_id|conn_type|classpath|next_method|fileloc):(ascii|255-characters|trim)
  - SkipDownstreamTasks.tasks:(drop-if-falsy|ascii|255-characters|trim)
  The task has this value as a constant, and other cases check the SDK's encoder with all values.:
  - DagFileParsingResult.serialized_dags:ascii  # It can change only the path of the checkout, in `location`.
  - DagFileParsingResult.serialized_dags:.*
  - CreateHITLDetailPayload.params:drop-null-members
  - DeferTask.(trigger_kwargs|trigger_timeout|next_kwargs):.*
  - RetryTask.retry_delay_seconds:(drop-if-falsy|float32|15-digits)
  No task takes a boolean or a map as an argument, because a typed language fixes its parameters at compile time.:
  - LiteralArgBinding.value:negate
  - LiteralArgBinding.value:drop-(falsy|null)-members
