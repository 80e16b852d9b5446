why: The task resumes in a new process with its saved arguments and the trigger's event.
spec: reference/messages.md#startupdetails
proves: deferred
task: defer
expect:
  end:
    type: DeferTask
resume:
  event: done
then:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - - 1
        - 2
      - done
