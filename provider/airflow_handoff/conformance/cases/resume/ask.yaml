why: The request is created before the task awaits input. Otherwise no user could answer it.
spec: reference/messages.md#createhitldetailpayload
proves: awaiting_input
task: ask
expect:
  messages:
  - type: CreateHITLDetailPayload
    subject: Publish?
    options:
    - 'yes'
    - 'no'
    body: The report is ready.
  - type: AwaitInputTask
    next_method:
      $any: 1
  end:
    type: AwaitInputTask
