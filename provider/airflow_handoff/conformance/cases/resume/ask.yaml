why: >-
  The request is created before the task awaits input. Otherwise no user could answer it.
  It has the values that the task gave, and no defaults or other settings.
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
    defaults: {$in: [null, []]}
    multiple: {$in: [null, false]}
    params:
      reason: {$either: [none, {value: none}]}
  - type: AwaitInputTask
    next_method:
      $any: 1
  end:
    type: AwaitInputTask
    rendered_map_index: {$in: [null, '']}
