why: The bundle lists its tasks.
spec: reference/protocol.md#manifest
proves: self-contained-bundle
kind: bundle
expect:
  holdings:
    bundle:
      tasks:
        $has:
        - succeed
        - fail
        - xcom_roundtrip
        - variable_roundtrip
