why: An argument does not get its default if reading its XCom fails.
spec: reference/messages.md#errorresponse
proves: taskflow-binding
negative: true
task: arguments
since: '2026-10-30'
start:
  arg_bindings:
  - {name: name, kind: literal, value: Ada}
  - {name: count, kind: literal, value: 3}
  - {name: ratio, kind: xcom, task_id: upstream}
has:
  xcoms:
    upstream: {return_value: 0.25}
misbehave:
- {'on': GetXCom, do: error}
expect:
  end: {type: TaskState, state: failed}
  never:
  - type: SucceedTask
