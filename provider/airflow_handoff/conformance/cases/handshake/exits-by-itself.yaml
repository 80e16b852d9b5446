why: The process exits after its terminal message. Otherwise Airflow kills it after 20 seconds.
spec: reference/messages.md#succeedtask
proves: mixed-lang-stub-target
task: succeed
expect:
  end:
    type: SucceedTask
  exits_within: 5
