why: A task whose trigger fails is retried if it has retries left.
spec: reference/messages.md#startupdetails
proves: deferred
negative: true
task: defer
start:
  should_retry: true
  max_tries: 2
expect:
  end:
    type: DeferTask
resume:
  error: the trigger broke
then:
  end:
    type: RetryTask
  never:
  - type: SucceedTask
