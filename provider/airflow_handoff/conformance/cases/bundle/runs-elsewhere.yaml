why: The bundle runs in an empty directory, without any files from the build.
spec: reference/sdk-requirements.md#bundles
proves: self-contained-bundle
kind: moved
task: identity
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - conformance
      - identity
      - manual__2026-11-30
      - 1
      - -1
