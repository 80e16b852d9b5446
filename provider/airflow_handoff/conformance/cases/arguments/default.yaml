why: An omitted argument gets its default value.
spec: reference/messages.md#startupdetails
proves: taskflow-binding
since: '2026-10-30'
task: arguments
start:
  arg_bindings:
  - name: name
    kind: literal
    value: Ada
  - name: count
    kind: literal
    value: 3
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - Ada
      - 3
      - 0.5
