why: A value that an earlier try wrote to the asset state store can be read and replaced.
spec: reference/messages.md#getassetstatestorebyname
proves: asset-state-store
task: asset_store
has:
  assets:
  - report
  asset_store:
    report:
      mark: 4
expect:
  end:
    type: SucceedTask
  holdings:
    asset_store:
      report:
        mark: 5
        gone: null
    xcoms:
      return_value: 5
