why: An argument can be the return value of another task.
spec: reference/messages.md#startupdetails
proves: taskflow-binding
since: '2026-10-30'
task: arguments
start:
  arg_bindings:
  - name: name
    kind: xcom
    task_id: upstream
  - name: count
    kind: literal
    value: 3
  - name: ratio
    kind: literal
    value: 0.5
    from_default: true
has:
  xcoms:
    upstream:
      return_value: Grace
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - Grace
      - 3
      - 0.5
