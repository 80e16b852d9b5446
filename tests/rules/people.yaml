- why: Only assignees can answer.
  ask: {assigned_users: [ada, grace]}
  then:
  - {zoe: Approve, is: refused, by: api-server, says: "zoe is not assigned to this request. Assignees: ada, grace."}
  - {ada: Approve, is: approved}

- why: Any authorized user can answer an unassigned request.
  ask: {}
  then:
  - {zoe: Approve, is: approved}

- why: Without self-approval, the requester can neither approve nor reject.
  started_by: ada
  ask: {allow_self_approval: false}
  then:
  - {ada: Approve, is: refused, because: excluded, says: "ada has triggered"}
  - {ada: Reject, is: refused, because: excluded, says: ada has triggered this run}
  - {grace: Approve, is: approved}

- why: A run without a triggering user excludes no one.
  ask: {allow_self_approval: false}
  then:
  - {ada: Approve, is: approved}

- why: Escalation assignees must wait for their level; earlier assignees can still answer.
  ask: {assigned_users: [ada], required_approvals: 2, escalation: [{after: 1h, users: [grace]}]}
  then:
  - {at: 10m, grace: Approve, is: refused, because: person, says: grace cannot answer yet}
  - {at: 1h, grace: Approve, is: counted}
  - {at: 2h, ada: Approve, is: approved}

- why: An exclusive escalation removes the earlier assignees.
  ask: {assigned_users: [ada], escalation: [{after: 1h, users: [grace], exclusive: true}]}
  then:
  - {at: 1h, ada: Approve, is: refused, because: person, says: "escalated to grace"}
  - {grace: Approve, is: approved}

- why: A request waits for future assignees, but not for removed ones.
  ask:
    assigned_users: [ada, mira]
    required_rejections: 2
    escalation: [{after: 1h, users: [grace], exclusive: true}, {after: 3h, users: [zoe]}]
  then:
  - {at: 1h, grace: Reject, is: counted}
  - {at: 3h, zoe: Reject, is: rejected}

- why: No voters remain once the only assignee of an exclusive level has voted.
  ask: {assigned_users: [ada, mira], required_rejections: 2, escalation: [{after: 1h, users: [grace], exclusive: true}]}
  then:
  - {at: 1h, grace: Reject, is: rejected}

- why: A delegate and their delegator share one vote.
  stands_in: [{who: mira, for: ada, until: 1h}]
  ask: {assigned_users: [ada, grace], required_approvals: 2}
  then:
  - {mira: Approve, is: counted, progress: "1 of 2: mira for ada approved. Needs one more.", waits_for: [grace]}
  - {mira: Approve, is: refused, because: voted, says: you approved for ada}
  - {ada: Approve, is: refused, because: voted, says: mira approved for ada}
  - {grace: Approve, is: approved}

- why: A delegate fills the slot of their delegator's group.
  stands_in: [{who: mira, for: zoe, until: 1h}]
  ask:
    groups:
    - {name: finance, users: [ada, grace], required: 1}
    - {name: security, users: [zoe], required: 1}
  then:
  - {ada: Approve, is: counted}
  - {mira: Approve, is: approved}

- why: A delegator can override their delegate's vote.
  stands_in: [{who: mira, for: ada, until: 1h}]
  ask: {assigned_users: [ada, grace], required_approvals: 2, required_rejections: 2}
  then:
  - {mira: Approve, is: counted}
  - {ada: Reject, is: counted, progress: "0 of 2: ada rejected. Needs two more."}

- why: A delegation expires.
  stands_in: [{who: mira, for: ada, until: 1h}]
  ask: {assigned_users: [ada, grace]}
  then:
  - {at: 2h, mira: Approve, is: refused, by: api-server, says: "mira is not assigned to this request. Assignees: ada, grace."}
  - {ada: Approve, is: approved}
