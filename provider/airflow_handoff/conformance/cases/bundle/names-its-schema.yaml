why: The bundle declares its schema version, which Airflow checks before the launch.
spec: reference/protocol.md#manifest
proves: self-contained-bundle
kind: bundle
expect:
  holdings:
    bundle:
      schema:
        $matches: ^\d{4}-\d{2}-\d{2}$
      language:
        $any: 1
