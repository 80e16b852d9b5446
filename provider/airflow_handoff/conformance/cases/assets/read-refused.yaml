why: An error while reading asset events is not treated as an empty list.
spec: reference/messages.md#errorresponse
proves: asset-event-read
negative: true
task: asset_read
has:
  assets:
  - report
misbehave:
- 'on': GetAssetEventByAsset
  do: error
  status_code: 500
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
