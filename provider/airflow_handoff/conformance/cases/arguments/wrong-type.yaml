why: An argument of the wrong type fails the task before the function is called.
spec: reference/messages.md#startupdetails
proves: taskflow-binding
negative: true
since: '2026-10-30'
task: arguments
start:
  arg_bindings:
  - name: name
    kind: literal
    value: Ada
  - name: count
    kind: literal
    value: three
  - name: ratio
    kind: literal
    value: 0.5
    from_default: true
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
