- why: Only those who are assigned may answer; nobody assigned means everybody whom Airflow lets answer.
  ask: {assigned_users: [ada, grace]}
  then:
  - {zoe: Approve, is: refused, by: api-server, says: "zoe is not assigned to this request. Assignees: ada, grace."}
  - {ada: Approve, is: approved}

- why: A request that is assigned to nobody is everybody's.
  ask: {}
  then:
  - {zoe: Approve, is: approved}

- why: Whoever started the run does not decide about it, where the author says so; neither yes nor no.
  started_by: ada
  ask: {allow_self_approval: false}
  then:
  - {ada: Approve, is: refused, because: excluded, says: "ada has triggered"}
  - {ada: Reject, is: refused, because: excluded, says: ada has triggered this run}
  - {grace: Approve, is: approved}

- why: A run that nobody started excludes nobody.
  ask: {allow_self_approval: false}
  then:
  - {ada: Approve, is: approved}

- why: People of a later step have to wait for their turn; those who were asked first may go on answering.
  ask: {assigned_users: [ada], required_approvals: 2, escalation: [{after: 1h, users: [grace]}]}
  then:
  - {at: 10m, grace: Approve, is: refused, because: person, says: grace cannot answer yet}
  - {at: 1h, grace: Approve, is: counted}
  - {at: 2h, ada: Approve, is: approved}

- why: An exclusive step takes the decision away from those who were asked before.
  ask: {assigned_users: [ada], escalation: [{after: 1h, users: [grace], exclusive: true}]}
  then:
  - {at: 1h, ada: Approve, is: refused, because: person, says: "escalated to grace"}
  - {grace: Approve, is: approved}

- why: Those whom an exclusive step has taken out are not waited for; those who may answer later are.
  ask:
    assigned_users: [ada, mira]
    required_rejections: 2
    escalation: [{after: 1h, users: [grace], exclusive: true}, {after: 3h, users: [zoe]}]
  then:
  - {at: 1h, grace: Reject, is: counted}
  - {at: 3h, zoe: Reject, is: rejected}

- why: Nobody is left once the one person of an exclusive step has voted.
  ask: {assigned_users: [ada, mira], required_rejections: 2, escalation: [{after: 1h, users: [grace], exclusive: true}]}
  then:
  - {at: 1h, grace: Reject, is: rejected}

- why: Whoever stands in for somebody gives that person's vote; together they have one.
  stands_in: [{who: mira, for: ada, until: 1h}]
  ask: {assigned_users: [ada, grace], required_approvals: 2}
  then:
  - {mira: Approve, is: counted, progress: "1 of 2: mira for ada approved. Needs one more.", waits_for: [grace]}
  - {mira: Approve, is: refused, because: voted, says: you approved for ada}
  - {ada: Approve, is: refused, because: voted, says: mira for ada approved}
  - {grace: Approve, is: approved}

- why: The vote stays the owner's, who may take back what was said for them.
  stands_in: [{who: mira, for: ada, until: 1h}]
  ask: {assigned_users: [ada, grace], required_approvals: 2, required_rejections: 2}
  then:
  - {mira: Approve, is: counted}
  - {ada: Reject, is: counted, progress: "0 of 2: ada rejected. Needs two more."}

- why: A delegation ends when its time is up.
  stands_in: [{who: mira, for: ada, until: 1h}]
  ask: {assigned_users: [ada, grace]}
  then:
  - {at: 2h, mira: Approve, is: refused, by: api-server, says: "mira is not assigned to this request. Assignees: ada, grace."}
  - {ada: Approve, is: approved}
