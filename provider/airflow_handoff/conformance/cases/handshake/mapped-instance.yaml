why: A mapped task instance knows its map index and stores its XCom under it.
spec: reference/messages.md#startupdetails
proves: mixed-lang-stub-target
task: identity
start:
  map_index: 3
expect:
  messages:
  - type: SetXCom
    key: return_value
    map_index: 3
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - conformance
      - identity
      - manual__2026-11-30
      - 1
      - 3
