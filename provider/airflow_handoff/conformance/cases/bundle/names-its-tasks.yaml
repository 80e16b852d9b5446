why: The bundle lists its tasks.
spec: language-sdks/bundles.md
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
