- why: A Reject ends the request, and the run goes on without what comes next.
  ask: {}
  then:
  - {ada: Reject, is: rejected, result: {chosen_options: [Reject]}}

- id: decisions-are-not-retried
  why: Where the author says so, a Reject fails the task, without retries.
  ask: {fail_on_reject: true, retries: 2}
  then:
  - {ada: Reject, is: rejected, task: failed, result: {chosen_options: [Reject]}}

- why: The same, written as what follows a Reject.
  ask: {on_reject: fail}
  then:
  - {ada: Reject, is: rejected, task: failed}

- why: Where a rule approves, nobody is asked, and the record says so.
  ask: {approve_if: "{{ 50 < 100 }}"}
  ends: {outcome: approved_by_rule, result: {chosen_options: [Approve], responded_by_user: null}}

- why: Where a rule approves a form, its defaults are the answer.
  ask: {task: form, approve_if: true, params: {nights: {default: 5}}}
  ends: {outcome: answered_by_rule, result: {chosen_options: [OK], params_input: {nights: 5}}}

- why: A rule that does not hold leaves it to people.
  ask: {approve_if: "{{ 500 < 100 }}"}
  then:
  - {ada: Approve, is: approved}

- why: A Reject may ask for changes instead, until the rounds are used up; the changed question begins anew.
  ask: {assigned_users: [ada, grace], required_approvals: 2, revise: true, max_rounds: 2}
  then:
  - {grace: Approve, is: counted}
  - {ada: Reject, comment: it is late, is: revised, progress: "0 of 2: no votes yet. Needs two more."}
  - {grace: Approve, is: counted}
  - {ada: Reject, comment: it is late, is: rejected, rounds: 2}
