why: The task does not await input if its request could not be created.
spec: reference/messages.md#createhitldetailpayload
proves: awaiting_input
negative: true
task: ask
misbehave:
- 'on': CreateHITLDetailPayload
  do: error
  status_code: 422
expect:
  never:
  - type: AwaitInputTask
  - type: SucceedTask
  exit: any
