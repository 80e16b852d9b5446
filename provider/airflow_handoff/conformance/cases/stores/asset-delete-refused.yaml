why: An error while deleting asset state fails the task, because the next run would still read it.
spec: reference/messages.md#errorresponse
proves: asset-state-store
negative: true
task: asset_store
has:
  assets: [report]
misbehave:
- {'on': DeleteAssetStateStoreByName, do: error}
- {'on': DeleteAssetStateStoreByUri, do: error}
expect:
  end: {type: TaskState, state: failed}
  never:
  - type: SucceedTask
