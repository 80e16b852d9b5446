- id: told-at-their-turn
  why: Each assignee is notified once, when they become eligible.
  ask: {assigned_users: [ada], remind_after: 2h, escalation: [{after: 4h, users: [mira]}]}
  started_by: zoe
  tells: [ada]
  then:
  - {at: 2h, is: reminded, tells: [ada]}
  - {at: 4h, is: escalated, tells: [mira]}
  - {at: 5h, mira: Approve, is: approved, tells: [ada, mira, zoe]}

- id: delegates-are-told
  why: Delegates are notified.
  ask: {assigned_users: [ada], required_approvals: 1}
  stands_in: [{for: ada, who: grace, until: 1d}]
  tells: [ada, grace]
  then:
  - {grace: Reject, is: rejected, tells: [ada, grace]}

- why: Voters are not reminded; a correction is sent to everyone except its author.
  ask:
    assigned_users: [ada, grace, mira]
    required_approvals: 2
    remind_every: 1h
    params: {amount: {default: 500, type: integer}}
  tells: [ada, grace, mira]
  then:
  - {at: 10m, ada: Approve, is: counted, tells: []}
  - {at: 1h, is: reminded, tells: [grace, mira]}
  - {at: 2h, grace: Approve, form: {amount: 300}, is: corrected, tells: [ada, mira]}

- why: Only the author of an invalid answer is notified that the request reopened.
  ask: {assigned_users: [ada, grace], required_approvals: 1}
  tells: [ada, grace]
  then:
  - {ada: Maybe, is: refused, says: "'Maybe' is not a valid option", tells: [ada]}
  - {is: nothing}
