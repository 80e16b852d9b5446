- id: told-at-their-turn
  why: Who may answer now is told now, and the next when their turn comes; nobody is told twice.
  ask: {assigned_users: [ada], remind_after: 2h, escalation: [{after: 4h, users: [mira]}]}
  started_by: zoe
  tells: [ada]
  then:
  - {at: 2h, is: reminded, tells: [ada]}
  - {at: 4h, is: escalated, tells: [mira]}
  - {at: 5h, mira: Approve, is: approved, tells: [ada, mira, zoe]}

- id: delegates-are-told
  why: Whoever answers for somebody who is away is told, too.
  ask: {assigned_users: [ada], required_approvals: 1}
  stands_in: [{for: ada, who: grace, until: 1d}]
  tells: [ada, grace]
  then:
  - {grace: Reject, is: rejected, tells: [ada, grace]}

- why: Who has voted is not reminded; what others have changed is told to all but them.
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

- why: Whose answer was refused in the task hears that the request is open again, and nobody else.
  ask: {assigned_users: [ada, grace], required_approvals: 1}
  tells: [ada, grace]
  then:
  - {ada: Maybe, is: refused, says: "'Maybe' is not a valid option", tells: [ada]}
  - {is: nothing}
