why: An error while reading the previous instance is not treated as its absence.
spec: reference/messages.md#errorresponse
proves: mixed-lang-stub-target
negative: true
task: previous_instance
tier: MAY
optional: true
misbehave:
- {'on': GetPreviousTI, do: error}
expect:
  end: {type: TaskState, state: failed}
  never:
  - type: SucceedTask
