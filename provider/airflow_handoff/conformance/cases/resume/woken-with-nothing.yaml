why: The payload of a trigger event can be null.
spec: reference/messages.md#startupdetails
proves: deferred
task: defer
expect:
  end:
    type: DeferTask
resume:
  event: null
then:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - - 1
        - 2
      - null
