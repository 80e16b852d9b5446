# The mutations that no case catches, as regular expressions for `Model.field:kind` under their reason. The first match
# applies. A mutation that changes the traffic of a case must be listed by its exact name.

# These do not change what Airflow stores or does.
harmless:
  An empty collection and null mean the same here.:
  - AwaitInputTask.next_kwargs:drop-if-falsy
  - DagRun.conf:drop-if-falsy
  - (TIRunContext|DeferTask).(\w+_kwargs|xcom_keys_to_clear|arg_bindings):drop-if-falsy
  The value is never empty or 0.:
  - \w+.(key|name|uri|type|dag_id|run_id|task_id|conn_id|conn_type|classpath|next_method):drop-if-falsy
  - \w+.(fileloc|level|options|try_number):drop-if-falsy
  Airflow's database or validation has a limit that is as narrow.:
  - \w+.(map_index|try_number|mapped_length|port|task_reschedule_count):int32
  - \w+.(dag_id|run_id|task_id|rendered_map_index):255-characters
  - \w+.(dag_id|task_id):trim
  - (LogRecord.level|AssetProfile.type):(ascii|255-characters|trim)
  The reply only repeats or acknowledges the request.:
  - (HITLDetailRequestResult|OKResponse).\w+:.*
  - (VariableResult.key|XComResult.key|ConnectionResult.conn_id):.*
  It repeats a field of `ti`, or only Python's task runner needs it.:
  - DagRun.(dag_id|run_id):.*
  - BundleInfo.\w+:.*
  - StartupDetails.(dag_rel_path|bundle_info|sentry_integration):.*
  - TIRunContext.(variables|connections|multi_team):.*

# These could harm another task, but no input makes a target's tasks show them. Each needs a new task.
beyond_the_target:
  No task uses this field, so an SDK does not have to read it.:
  - AssetEventResponse.(?!extra)\w+:.*
  - (AssetResponse|DagRunAssetReference|PreviousTIResult).\w+:.*
  - (AssetResult.(group|extra)|ConnectionResult.extra|ErrorResponse.detail|StartupDetails.start_date):.*
  - DagRun\.(?!conf)\w+:.*
  - \w+ArgBinding.(value_schema|from_default):.*
  - TaskInstance.(dag_version_id|hostname|context_carrier|queue|region_id|region_index):.*
  - TIRunContext.(dag_run|max_tries|start_date|loop|expanded_ti_count|first_task_reschedule_start_date):.*
  No task sets this option.:
  - AwaitInputTask.next_kwargs:drop
  - AwaitInputTask.(timeout|next_kwargs):.*
  - (AwaitInputTask|DeferTask|RetryTask|TaskState).rendered_map_index:.*
  - CreateHITLDetailPayload.(defaults|multiple|assigned_users):.*
  - GetAssetEventByAsset.(?!name)\w+:.*
  - GetPreviousTI.(logical_date|state):.*
  - GetXCom(SequenceSlice)?.(include_prior_dates|previous_iteration|start|stop|step):.*
  - (DagFileParsingResult.import_errors|DeferTask.queue|PutVariable.description|TaskState.retry_reason):.*
  - (SetTaskStateStore.expires_at|SetXCom.dag_result|\w+.loop_decision):.*
  The task has this name or text as a constant.:
  - \w+.(key|name|uri|dag_id|task_id|conn_id|conn_type|classpath|next_method|fileloc):(ascii|255-characters|trim)
  - \w+.(options|subject|body|tasks|rendered_map_index|logger|who):(drop-if-falsy|ascii|255-characters|trim)
  The task has this value as a constant.:
  - DagFileParsingResult.serialized_dags:ascii  # It can change only the path of the checkout, in `location`.
  - (CreateHITLDetailPayload.params|DagFileParsingResult.serialized_dags|SucceedTask.outlet_events):.*
  - DeferTask.(trigger_kwargs|trigger_timeout|next_kwargs):.*
  - (GetXCom.map_index|LogRecord.rows|RetryTask.retry_delay_seconds):(drop-if-falsy|int8|int32|float32|15-digits)
  An SDK may put its own words around an error message.:
  - (LogRecord.event|RetryTask.retry_reason):(drop-if-falsy|trim)
  The task handles only integers here. The value of the key `gone` is not specified.:
  - SetAssetStateStoreByName.value:negate
  - SetTaskStateStore.value:negate
  - (Set\w+StateStore\w*.value|XComSequenceSliceResult.root):(?!int|drop-if-falsy).*
  - (AssetEventResponse.extra|DagRun.conf):(?!int8|drop-falsy-members).*
  No task takes a boolean or a map as an argument.:
  - LiteralArgBinding.value:negate
  - LiteralArgBinding.value:drop-(falsy|null)-members
