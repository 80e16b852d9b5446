why: All replies, including empty ones, can arrive one byte at a time.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value: a
misbehave:
- 'on': '*'
  do: split
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: a
