why: A missing key in the asset state store can be distinguished from other errors.
spec: reference/messages.md#getassetstatestorebyname
proves: asset-state-store
negative: true
task: asset_store_get
has:
  assets:
  - report
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: none
