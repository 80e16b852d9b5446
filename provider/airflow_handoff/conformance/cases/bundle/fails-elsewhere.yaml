why: A relocated bundle reports the task's own failure, not a missing file.
spec: reference/sdk-requirements.md#bundles
proves: self-contained-bundle
negative: true
kind: moved
task: variable_get
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
  messages:
  - type: GetVariable
