why: Emitting an event for an unknown asset fails the task, because Airflow would silently drop the event.
spec: reference/messages.md#errorresponse
proves: asset-event-emit
negative: true
task: asset_emit
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
