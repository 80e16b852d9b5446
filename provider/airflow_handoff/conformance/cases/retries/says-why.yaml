why: >-
  A retry includes its reason, which the Airflow UI shows.
  It sets no map index label.
spec: reference/messages.md#retrytask
proves: up_for_retry
tier: SHOULD
task: fail
start:
  should_retry: true
  max_tries: 2
expect:
  end:
    type: RetryTask
    retry_reason:
      $matches: broken on purpose
    end_date:
      $moment: 1
    rendered_map_index: {$in: [null, '']}
