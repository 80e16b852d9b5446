why: The task fails if it cannot delete an XCom of the previous try, which later tasks would read.
spec: reference/messages.md#errorresponse
proves: up_for_retry
negative: true
task: succeed
start: {try_number: 2, xcom_keys_to_clear: [return_value]}
has:
  xcoms:
    succeed: {return_value: 1}
misbehave:
- {'on': DeleteXCom, do: error}
expect:
  never:
  - type: SucceedTask
  exit: any
