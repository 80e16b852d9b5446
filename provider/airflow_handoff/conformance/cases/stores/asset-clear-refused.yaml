why: An error while clearing the asset state store fails the task.
spec: reference/messages.md#errorresponse
proves: asset-state-store
negative: true
task: asset_store_clear
has:
  assets: [report]
misbehave:
- {'on': ClearAssetStateStoreByName, do: error}
- {'on': ClearAssetStateStoreByUri, do: error}
expect:
  end: {type: TaskState, state: failed}
  never:
  - type: SucceedTask
