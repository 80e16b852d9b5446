why: The function that requested input receives the answer.
spec: reference/messages.md#startupdetails
proves: awaiting_input
task: ask
expect:
  end:
    type: AwaitInputTask
resume:
  answer:
    chosen_options:
    - 'yes'
    params_input:
      reason: none
then:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: 'yes'
