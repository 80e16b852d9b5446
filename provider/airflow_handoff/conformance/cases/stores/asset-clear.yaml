why: The asset state store can be cleared.
spec: reference/messages.md#getassetstatestorebyname
proves: asset-state-store
task: asset_store_clear
has:
  assets:
  - report
  asset_store:
    report:
      mark: 1
      other: 2
expect:
  end:
    type: SucceedTask
  holdings:
    asset_store:
      report:
        $length: 0
