why: Asset events are returned oldest first.
spec: reference/messages.md#asseteventsresult
proves: asset-event-read
task: asset_read
has:
  asset_events:
    report:
    - rows: 1
    - rows: 2
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - 1
      - 2
