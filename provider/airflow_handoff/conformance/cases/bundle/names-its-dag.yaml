why: The bundle lists its Dags, so that Airflow can find it.
spec: reference/protocol.md#manifest
proves: self-contained-bundle
kind: bundle
expect:
  holdings:
    bundle:
      dags:
        $has:
        - conformance
