why: A native Dag can be run locally before it is deployed.
spec: language-sdks/native-dags.md#test-locally
proves: dag-test
since: '2026-10-30'
kind: desk
limit: 300
expect:
  holdings:
    desk:
      state: success
      states:
        extract: success
        total: success
        choose: success
        large: success
        end.close: success
