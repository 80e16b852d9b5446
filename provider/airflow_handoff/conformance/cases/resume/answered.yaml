why: The function that requested input receives the answer.
spec: reference/messages.md#startupdetails
proves: awaiting_input
task: ask
expect:
  end:
    type: AwaitInputTask
resume:
  event:
    chosen_options:
    - 'yes'
    params_input:
      reason: none
    responded_at: '2026-11-30T10:05:00+00:00'
    responded_by_user:
      id: '1'
      name: ada
    timedout: false
then:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: 'yes'
