why: The bundle does not list tasks that it does not implement.
spec: reference/protocol.md#manifest
proves: self-contained-bundle
negative: true
kind: bundle
expect:
  holdings:
    bundle:
      tasks:
        $lacks:
        - no_such_task
