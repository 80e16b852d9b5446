why: A branch or rejection is recorded. Otherwise a skipped task runs when it is cleared.
spec: reference/protocol.md#parsing-protocol
proves: branching
since: '2026-10-30'
task: choose
start: {dag_id: conformance_dag}
has:
  xcoms:
    total: {return_value: 12}
expect:
  messages:
  - type: SetXCom
    key: skipmixin_key
    value:
      $either:  # Airflow ignores `skipped` if there is `followed`, and reads only direct downstream tasks.
      - {followed: {$in: [[large], [large, end.close], [end.close, large]]}}
      - {followed: {$absent: true}, skipped: [small]}
  - {type: SucceedTask}
  end: {type: SucceedTask}
