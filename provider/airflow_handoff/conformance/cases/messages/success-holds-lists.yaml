why: The success message contains both lists. The schema marks them optional, but the API server returns 422 for null.
spec: reference/messages.md#succeedtask
proves: success
task: succeed
expect:
  end:
    type: SucceedTask
    task_outlets:
      $length: 0
    outlet_events:
      $length: 0
