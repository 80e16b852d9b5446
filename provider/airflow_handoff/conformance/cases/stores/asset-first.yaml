why: The asset state store is initially empty, which is not an error.
spec: reference/messages.md#getassetstatestorebyname
proves: asset-state-store
task: asset_store
has:
  assets:
  - report
expect:
  end:
    type: SucceedTask
  holdings:
    asset_store:
      report:
        mark: 1
        gone: null
    xcoms:
      return_value: 1
