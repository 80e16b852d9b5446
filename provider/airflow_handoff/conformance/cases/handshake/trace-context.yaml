why: The startup message can contain a W3C trace context.
spec: reference/messages.md#startupdetails
proves: mixed-lang-stub-target
task: identity
start:
  context_carrier:
    traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - conformance
      - identity
      - manual__2026-11-30
      - 1
      - -1
