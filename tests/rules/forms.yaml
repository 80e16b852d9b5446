- why: An answer chooses among the options that were offered, and only one of them.
  ask: {task: choice, options: [sea, hills]}
  then:
  - {ada: desert, is: refused, says: "'desert' is not a valid option: choose from 'sea', 'hills'."}
  - {ada: [sea, hills], is: refused, says: "2 options were chosen: choose exactly one."}
  - {ada: [], is: refused, says: no option was chosen}
  - {ada: sea, is: answered, result: {chosen_options: [sea]}}

- why: Where several options may be chosen, each counts once and their order is kept.
  ask: {task: choice, options: [sea, hills], multiple: true}
  then:
  - {ada: [sea, sea], is: refused, says: an option was chosen twice}
  - {ada: [hills, sea], is: answered, result: {chosen_options: [hills, sea]}}

- id: late-validation
  why: A value that breaks its schema is refused with the field's name, and the request stays open.
  ask: {task: choice, options: [sea], params: {nights: {default: 5, type: integer, minimum: 3}}}
  then:
  - {ada: sea, form: {nights: 1}, is: refused, says: "field 'nights': 1 is less than the minimum of 3."}
  - {ada: sea, form: {nights: 4}, is: answered, result: {params_input: {nights: 4}}}

- why: A field that is left out has its default.
  ask: {task: choice, options: [sea], params: {nights: {default: 5, type: integer}, hotel: {type: string}}}
  then:
  - {ada: sea, form: {hotel: Astra}, is: answered, result: {params_input: {nights: 5, hotel: Astra}}}

- id: required-field
  why: A field without a default has to be filled in.
  ask: {task: form, params: {hotel: {type: string}}}
  then:
  - {ada: OK, is: refused, says: "field 'hotel' is required."}
  - {ada: OK, form: {hotel: Astra}, is: answered, result: {params_input: {hotel: Astra}}}

- id: unknown-keys
  why: What is no field of the form is refused with the names of those that are.
  ask: {params: {reason: {default: ""}}}
  then:
  - {ada: Approve, form: {hotel: Astra}, is: refused, says: "unknown field 'hotel': the fields are 'reason'."}

- why: A comment that is required has to say something.
  ask: {comment: required}
  then:
  - {ada: Approve, is: refused, says: "a comment is required"}
  - {ada: Approve, comment: "  ", is: refused, says: a comment is required}
  - {ada: Approve, comment: fine, is: approved, result: {comment: fine, params_input: {}}}

- why: Where only a Reject needs a comment, an Approve needs none.
  ask: {comment: required_on_reject}
  then:
  - {ada: Reject, is: refused, says: "a comment is required when rejecting"}
  - {ada: Approve, is: approved}

- why: People, comments and timers hold for every request; where anything can be chosen the first answer decides.
  started_by: ada
  ask:
    task: choice
    options: [sea, hills]
    assigned_users: [ada, grace]
    allow_self_approval: false
    comment: required
    escalation: [{after: 1h, users: [mira]}]
  then:
  - {ada: sea, comment: mine, is: refused, because: excluded, says: ada has triggered this run}
  - {grace: sea, is: refused, says: a comment is required}
  - {mira: sea, comment: early, is: refused, because: person, says: mira cannot answer yet}
  - {at: 1h, is: escalated}
  - {mira: sea, comment: now, is: answered}
