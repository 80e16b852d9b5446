why: The payload of a trigger event can be any JSON value.
spec: reference/messages.md#startupdetails
proves: deferred
task: defer
expect:
  end:
    type: DeferTask
resume:
  event:
    status: ok
    rows:
    - 1
    - null
then:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - - 1
        - 2
      - status: ok
        rows:
        - 1
        - null
