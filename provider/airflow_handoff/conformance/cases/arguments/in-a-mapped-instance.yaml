why: A mapped task instance reads an argument from an unmapped task without its own map index.
spec: reference/protocol.md#task-instances
proves: taskflow-binding
since: '2026-10-30'
task: arguments
start:
  map_index: 3
  arg_bindings:
  - {name: name, kind: xcom, task_id: upstream}
  - {name: count, kind: literal, value: 3}
  - {name: ratio, kind: literal, value: 0.5, from_default: true}
has:
  xcoms:
    upstream: {return_value: Grace}
expect:
  end: {type: SucceedTask}
  holdings:
    xcoms: {return_value: [Grace, 3, 0.5]}
