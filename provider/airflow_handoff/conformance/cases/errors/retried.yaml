why: A task whose request fails is retried if it has retries left.
spec: reference/messages.md#retrytask
proves: up_for_retry
negative: true
task: variable_get
start:
  should_retry: true
  max_tries: 2
has:
  variables:
    source: a value
misbehave:
- 'on': GetVariable
  do: error
  status_code: 500
expect:
  end:
    type: RetryTask
  never:
  - type: SucceedTask
