why: An asset without events yields an empty list.
spec: reference/messages.md#asseteventsresult
proves: asset-event-read
task: asset_read
has:
  assets:
  - report
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: []
