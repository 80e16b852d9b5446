why: The asset state store holds any JSON value.
spec: reference/messages.md#getassetstatestorebyname
proves: asset-state-store
task: asset_store_get
has:
  assets:
  - report
  asset_store:
    report:
      mark:
        page: 3
        done:
        - true
        - null
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
        page: 3
        done:
        - true
        - null
