why: A missing required argument fails the task.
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
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
