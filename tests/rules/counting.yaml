- why: With two of three required, the second approval decides.
  ask: {assigned_users: [ada, grace, mira], required_approvals: 2}
  then:
  - {ada: Approve, is: counted, progress: "1 of 2: ada approved. Needs one more.", waits_for: [grace, mira]}
  - {grace: Approve, is: approved}

- why: A user counts once; the error shows their earlier vote.
  ask: {assigned_users: [ada, grace], required_approvals: 2}
  then:
  - {ada: Approve, is: counted}
  - {ada: Approve, is: refused, because: voted, says: one more is needed.}
  - {grace: Approve, is: approved}

- why: A user can change their vote until the request is decided.
  ask: {assigned_users: [ada, grace, mira], required_approvals: 2, required_rejections: 2}
  then:
  - {ada: Approve, is: counted}
  - {ada: Reject, is: counted, progress: "0 of 2: ada rejected. Needs two more."}
  - {grace: Approve, is: counted, progress: "1 of 2: ada rejected, grace approved. Needs one more."}
  - {ada: Approve, is: approved}

- why: One rejection is a veto, regardless of approvals.
  ask: {assigned_users: [ada, grace, mira], required_approvals: 3}
  then:
  - {ada: Approve, is: counted}
  - {grace: Approve, is: counted}
  - {mira: Reject, is: rejected, result: {responded_by_user: {id: mira, name: mira}}}

- why: If several rejections are required, the first does not decide.
  ask: {assigned_users: [ada, grace, mira], required_approvals: 2, required_rejections: 2}
  then:
  - {ada: Reject, is: counted}
  - {grace: Reject, is: rejected}

- why: A request is rejected if everyone has voted without approving it.
  ask: {assigned_users: [ada, grace], required_approvals: 2, required_rejections: 2}
  then:
  - {ada: Approve, is: counted}
  - {grace: Reject, is: rejected}

- why: Each group has its own quorum; a member of two groups counts once.
  ask:
    groups:
    - {name: finance, users: [ada, grace, mira], required: 2}
    - {name: security, users: [mira, zoe], required: 1}
  then:
  - {ada: Approve, is: counted, progress: "1 of 3: ada approved. Needs one more of finance and one more of security."}
  - {grace: Approve, is: counted, progress: "2 of 3: ada approved, grace approved. Needs one more of security."}
  - {mira: Approve, is: approved}

- why: A member of two groups counts for the group that needs them.
  ask:
    groups:
    - {name: finance, users: [ada, grace, mira], required: 2}
    - {name: security, users: [mira, zoe], required: 1}
  then:
  - {mira: Approve, is: counted}
  - {ada: Approve, is: counted}
  - {grace: Approve, is: approved}

- id: quorum-on-one-thing
  why: A correction resets the votes; the others see the change and its author.
  ask:
    assigned_users: [ada, grace, mira]
    required_approvals: 2
    params: {amount: {default: 500, type: integer}}
  then:
  - {grace: Approve, is: counted}
  - ada: Approve
    form: {amount: 300}
    is: corrected
    progress: "1 of 2: ada approved with amount 300 instead of 500. Needs one more."
    waits_for: [grace, mira]
  - {grace: Approve, is: approved, result: {params_input: {amount: 300}}}

- why: Approvals with different values do not add up; the second becomes a correction.
  ask: {assigned_users: [ada, grace], required_approvals: 2, params: {hotel: {type: string}}}
  then:
  - {ada: Approve, form: {hotel: Astra}, is: corrected, progress: "1 of 2: ada approved with hotel corrected. Needs one more."}
  - {grace: Approve, form: {hotel: Berg}, is: corrected, waits_for: [ada]}
  - {ada: Approve, is: approved, result: {params_input: {hotel: Berg}}}

- why: Form values in a rejection are ignored.
  ask: {assigned_users: [ada, grace, mira], required_approvals: 2, required_rejections: 2, params: {amount: {default: 500}}}
  then:
  - {ada: Approve, is: counted}
  - {grace: Reject, form: {amount: 1}, is: counted, progress: "1 of 2: ada approved, grace rejected. Needs one more."}
  - {mira: Approve, is: approved, result: {params_input: {amount: 500}}}

- why: A single approver corrects and approves in one step.
  ask: {params: {amount: {default: 500}}, required_approvals: 1}
  then:
  - {ada: Approve, form: {amount: 300}, is: approved, result: {params_input: {amount: 300}}}

- why: Unanimous approval does not include the requester.
  started_by: ada
  ask: {assigned_users: [ada, grace, mira], required_approvals: all, allow_self_approval: false}
  then:
  - {grace: Approve, is: counted, progress: "1 of 2: grace approved. Needs one more."}
  - {mira: Approve, is: approved}
