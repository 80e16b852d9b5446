why: A retry includes its reason, which the Airflow UI shows.
spec: reference/messages.md#retrytask
proves: up_for_retry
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
