why: >-
  Asset events are returned oldest first.
  The request has no filter that the task did not ask for.
spec: reference/messages.md#asseteventsresult
proves: asset-event-read
task: asset_read
has:
  asset_events:
    report:
    - rows: 1
    - rows: 2
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - 1
      - 2
  messages:
  - type: GetAssetEventByAsset
    uri: {$in: [null, '', 'kit://report']}
    partition_key: {$in: [null, '']}
    partition_key_regexp_pattern: {$in: [null, '']}
