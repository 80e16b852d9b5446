why: An error while writing asset state fails the task, because the next try would use stale state.
spec: reference/messages.md#getassetstatestorebyname
proves: asset-state-store
negative: true
task: asset_store
has:
  assets:
  - report
  asset_store:
    report:
      mark: 4
misbehave:
- 'on': SetAssetStateStoreByName
  do: error
  status_code: 500
- 'on': SetAssetStateStoreByUri
  do: error
  status_code: 500
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
