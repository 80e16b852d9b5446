why: An error while reading the asset state store is not treated as a missing value.
spec: reference/messages.md#errorresponse
proves: asset-state-store
negative: true
task: asset_store_get
has:
  assets: [report]
misbehave:
- 'on': GetAssetStateStoreByName
  do: error
  status_code: 500
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
