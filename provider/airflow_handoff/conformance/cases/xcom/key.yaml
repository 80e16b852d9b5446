why: An XCom with a custom key can be read.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_key
has:
  xcoms:
    upstream:
      return_value: whole
      part: a part
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: a part
  messages:
  - type: GetXCom
    key: part
    task_id: upstream
    dag_id: conformance
    run_id: manual__2026-11-30
