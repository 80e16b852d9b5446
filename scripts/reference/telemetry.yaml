# The tables of docs/reference/telemetry.md. A metric's `constant` is its name in airflow_handoff.

metrics:
  - constant: server.services.telemetry.PENDING
    type: gauge
    unit: requests
    tags: [dag_id]
    description: >-
      Pending requests, including those of other providers.
  - constant: server.services.telemetry.OLDEST
    type: gauge
    unit: seconds
    tags: [dag_id]
    description: >-
      Time since the oldest pending request was last opened.
  - constant: server.services.telemetry.ABANDONED
    type: gauge
    unit: requests
    tags: [dag_id]
    description: >-
      Pending requests with no assignee who can log in.
  - constant: server.services.telemetry.ANSWERS
    type: counter
    unit: answers
    tags: [channel, outcome]
    description: >-
      Accepted answers. The outcome is `voted` if more votes are needed, and `revised` if changes were
      requested.
  - constant: server.services.telemetry.WAITED
    type: histogram
    unit: milliseconds
    tags: [kind]
    description: >-
      Time from when the request was last opened to the answer.
  - constant: server.services.telemetry.REFUSED
    type: counter
    unit: answers
    tags: [reason]
    description: >-
      Answers that the API server did not accept.
  - constant: server.services.telemetry.HELD
    type: counter
    unit: answers
    tags: [why]
    description: >-
      Delayed answers: `settling`, `running`, `counting`, `earlier` (behind another delayed answer), or `early`
      for a callback that arrived before its task.
  - constant: server.services.tasks.starts.STOPPED_METRIC
    type: counter
    unit: tasks
    tags: [dag_id, state, reason]
    description: >-
      Task instances that the [start check](../operations/security.md#the-start-check) has `failed` or `skipped`. A decision
      explains the reasons `excluded`, `skipped` and `superseded`. The others are `not_approved`, `not_asked`,
      `not_chosen` (by a plain branch) and [`edited`](../operations/deployment.md#deploying-a-dag-while-its-runs-wait).
  - constant: _request.telemetry.FINISHED_METRIC
    type: counter
    unit: requests
    tags: [kind, outcome]
    description: >-
      Finished requests, counted by the worker.
  - constant: _request.telemetry.UNDELIVERED_METRIC
    type: counter
    unit: requests
    tags: [kind]
    description: >-
      Requests for which no [notification](notifiers.md) was delivered.
  - constant: coordinators.telemetry.RUN_COUNT_METRIC
    type: counter
    unit: runs
    tags: [coordinator, state]
    description: >-
      Finished non-Python programs.
  - constant: coordinators.telemetry.LAUNCH_TIME_METRIC
    type: histogram
    unit: milliseconds
    tags: [coordinator]
    description: >-
      Time from launching a program until it connects.

# The values of the tag `reason` of handoff.refused.
reasons:
  - reasons: [invalid, person, excluded]
    description: >-
      The answer violates the form's rules or the policy.
  - reasons: [not_assigned, forbidden, expired]
    description: >-
      The user is not authorized, or their login expired while the answer was delayed.
  - reasons: [voted, answered, late, asked_again, closed, unknown, dag_gone]
    description: >-
      The answer is too late, or the request does not exist.
  - reasons: [paused]
    description: >-
      The Dag is paused, so nothing was saved.
  - reasons: [file_missing, file_store]
    description: >-
      A file of the request cannot be read, or [its store](../operations/object-storage.md#lost-objects-and-outages) is unavailable.
  - reasons: [busy, too_many]
    description: >-
      The client must retry later.
  - reasons: [signature, reused, too_large]
    description: >-
      A callback has an invalid signature, `Idempotency-Key` or size.
  - reasons: [airflow]
    description: >-
      Airflow's endpoint returned an error.

# The events of a request's span.
events:
  - name: notified
    attributes: [handoff.notifiers]
    description: The notifiers were called.
  - name: asked
    attributes: []
    description: The request opened, or reopened after a vote or an invalid answer.
  - name: reminded
    attributes: [handoff.reminder]
    description: A reminder was sent. The attribute is its number.
  - name: escalated
    attributes: [handoff.level]
    description: An escalation step started.
  - name: voted
    attributes: [handoff.channel]
    description: A vote was counted.
  - name: progressed
    attributes: []
    description: An external system reported progress.
  - name: refused
    attributes: [handoff.reason]
    description: An answer was not accepted. The reason is `in_task` if the worker validated it.
  - name: answered
    attributes: [handoff.channel, handoff.waited_seconds]
    description: The deciding answer arrived.
  - name: timed_out
    attributes: []
    description: The request timed out.
  - name: resumed
    attributes: []
    description: The task resumed.
