why: >-
  An XCom is stored under the current Dag, run and task.
  It is not marked as the result of the Dag.
spec: reference/messages.md#setxcom
proves: xcom-read-write
task: return_number
expect:
  messages:
  - type: SetXCom
    dag_id: conformance
    run_id: manual__2026-11-30
    task_id: return_number
    key: return_value
  end:
    type: SucceedTask
  never:
  - {type: SetXCom, dag_result: true}
