why: If looking up an asset fails, the task does not succeed without its event.
spec: reference/messages.md#errorresponse
proves: asset-event-emit
negative: true
task: asset_emit
has:
  assets: [report]
misbehave:
- {'on': GetAssetByName, do: error}
- {'on': GetAssetByUri, do: error}
expect:
  end: {type: TaskState, state: failed}
  never:
  - type: SucceedTask
