why: An argument of false is not omitted. The task can fail because of its type, but must not use the default of 0.5.
spec: reference/messages.md#startupdetails
proves: taskflow-binding
negative: true
since: '2026-10-30'
task: arguments
start:
  arg_bindings:
  - {name: name, kind: literal, value: Ada}
  - {name: count, kind: literal, value: 3}
  - {name: ratio, kind: literal, value: false}
expect:
  end: {type: {$in: [TaskState, SucceedTask]}}
  never:
  - {type: SetXCom, value: [Ada, 3, 0.5]}
  - {type: TaskState, state: removed}
