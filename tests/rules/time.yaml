- why: Reminders and escalations fire once; an escalation replaces a simultaneous reminder.
  ask:
    assigned_users: [ada]
    remind_after: 5m
    remind_every: 10m
    escalation: [{after: 20m, users: [grace]}]
    response_timeout: 30m
    on_timeout: fail
  then:
  - {at: 4m, is: nothing}
  - {at: 5m, is: reminded}
  - {at: 6m, is: nothing}
  - {at: 15m, is: reminded}
  - {at: 26m, is: escalated}
  - {at: 27m, is: nothing}
  - {at: 30m, is: timed out, outcome: timed_out, task: failed}

- why: Votes survive a timer.
  ask: {assigned_users: [ada, grace], required_approvals: 2, remind_every: 1h}
  then:
  - {at: 10m, ada: Approve, is: counted}
  - {at: 1h, is: reminded, progress: "1 of 2: ada approved. Needs one more."}
  - {at: 2h, grace: Approve, is: approved}

- id: late-timer
  why: The task counts every stored answer. Only the API server knows whether it arrived after the deadline.
  ask: {assigned_users: [ada], remind_after: 1h, response_timeout: 3h, on_timeout: reject}
  then:
  - {at: 5h, ada: Approve, is: approved}

- why: An invalid answer does not extend the deadline.
  ask: {assigned_users: [ada], response_timeout: 3h, on_timeout: skip}
  then:
  - {at: 2h, ada: Maybe, is: refused, says: "'Maybe' is not a valid option"}
  - {at: 3h, is: timed out, outcome: timed_out, task: skipped}

- id: timeout-means-approve
  why: A timeout can reject the request.
  ask: {response_timeout: 1h, on_timeout: reject}
  then:
  - {at: 1h, is: timed out, outcome: rejected, result: {chosen_options: [Reject], timedout: true}}

- why: A timeout approves only with auto_approve.
  ask: {response_timeout: 1h, on_timeout: auto_approve}
  then:
  - {at: 1h, is: timed out, outcome: auto_approved, result: {chosen_options: [Approve], responded_by_user: null}}

- why: By default, a timeout fails the task.
  ask: {response_timeout: 1h}
  then:
  - {at: 1h, is: timed out, outcome: timed_out, task: failed}

- why: Defaults are applied without a respondent.
  ask: {task: choice, options: [sea, hills], defaults: hills, response_timeout: 1h, params: {nights: {default: 5}}}
  then:
  - at: 1h
    is: timed out
    outcome: answered
    result: {chosen_options: [hills], params_input: {nights: 5}, responded_by_user: null, timedout: true}

- why: Defaults cannot satisfy a required field.
  ask: {task: form, response_timeout: 1h, params: {hotel: {type: string}}}
  then:
  - {at: 1h, is: timed out, outcome: timed_out, task: failed}

- why: An empty list of defaults is not an answer.
  ask: {defaults: [], response_timeout: 1h}
  then:
  - {at: 1h, is: timed out, outcome: timed_out, task: failed}
