why: The outlet has the asset's exact name and URI. Otherwise Airflow creates no event.
spec: reference/messages.md#succeedtask
proves: asset-event-emit
task: asset_emit
has:
  assets:
  - report
expect:
  end:
    type: SucceedTask
    task_outlets:
    - name: report
      uri: kit://report
      type: Asset
