why: The task deletes the XComs of the previous try that the startup message lists.
spec: reference/messages.md#deletexcom
proves: up_for_retry
task: succeed
start:
  try_number: 2
  xcom_keys_to_clear:
  - return_value
  - copy
  should_retry: true
  max_tries: 2
has:
  xcoms:
    succeed:
      return_value: 1
      copy: 2
      kept: 3
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: null
      copy: null
      kept: 3
