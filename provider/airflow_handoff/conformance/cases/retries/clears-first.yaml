why: Old XComs are deleted before the function runs, so that new ones are not deleted with them.
spec: reference/messages.md#deletexcom
proves: up_for_retry
task: xcom_roundtrip
start:
  try_number: 2
  xcom_keys_to_clear:
  - copy
  should_retry: true
  max_tries: 2
has:
  xcoms:
    upstream:
      return_value: new
    xcom_roundtrip:
      copy: old
expect:
  messages:
  - type: DeleteXCom
    key: copy
  - type: GetXCom
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy: new
