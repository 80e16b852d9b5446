- why: A rejection skips the downstream tasks.
  ask: {}
  then:
  - {ada: Reject, is: rejected, result: {chosen_options: [Reject]}}

- id: decisions-are-not-retried
  why: A rejection can be configured to fail the task without retries.
  ask: {fail_on_reject: true, retries: 2}
  then:
  - {ada: Reject, is: rejected, task: failed, result: {chosen_options: [Reject]}}

- why: on_reject can also fail the task.
  ask: {on_reject: fail}
  then:
  - {ada: Reject, is: rejected, task: failed}

- why: An automatic approval creates no request and is recorded.
  ask: {approve_if: "{{ 50 < 100 }}"}
  ends: {outcome: approved_by_rule, result: {chosen_options: [Approve], responded_by_user: null}}

- why: An automatic approval uses the form's defaults.
  ask: {task: form, approve_if: true, params: {nights: {default: 5}}}
  ends: {outcome: answered_by_rule, result: {chosen_options: [OK], params_input: {nights: 5}}}

- why: If the condition is false, users are asked.
  ask: {approve_if: "{{ 500 < 100 }}"}
  then:
  - {ada: Approve, is: approved}

- why: A rejection can request changes until the rounds are used up; each round resets the votes.
  ask: {assigned_users: [ada, grace], required_approvals: 2, revise: true, max_rounds: 2}
  then:
  - {grace: Approve, is: counted}
  - {ada: Reject, comment: it is late, is: revised, progress: "0 of 2: no votes yet. Needs two more."}
  - {grace: Approve, is: counted}
  - {ada: Reject, comment: it is late, is: rejected, rounds: 2}
