why: An asset event and its extra are sent when the task succeeds.
spec: reference/messages.md#succeedtask
proves: asset-event-emit
task: asset_emit
has:
  assets:
  - report
expect:
  end:
    type: SucceedTask
    outlet_events:
    - dest_asset_key:
        name: report
        uri: kit://report
      extra:
        rows: 3
