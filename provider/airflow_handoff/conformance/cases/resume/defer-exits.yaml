why: The process exits immediately after deferring, because Airflow does not terminate it.
spec: reference/messages.md#defertask
proves: deferred
task: defer
expect:
  end:
    type: DeferTask
  exits_within: 5
