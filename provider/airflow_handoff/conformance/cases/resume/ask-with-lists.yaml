why: A request contains its assignees and params even if they are empty, because the API server does not accept null.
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
    params:
      $any: 1
    assigned_users:
      $any: 1
  end:
    type: AwaitInputTask
