- why: An answer must choose exactly one of the options.
  ask: {task: choice, options: [sea, hills]}
  then:
  - {ada: desert, is: refused, says: "'desert' is not a valid option: choose from 'sea', 'hills'."}
  - {ada: [sea, hills], is: refused, says: "2 options were chosen: choose exactly one."}
  - {ada: [], is: refused, says: no option was chosen}
  - {ada: sea, is: answered, result: {chosen_options: [sea]}}

- why: Multiple choices are deduplicated and keep their order.
  ask: {task: choice, options: [sea, hills], multiple: true}
  then:
  - {ada: [sea, sea], is: refused, says: an option was chosen twice}
  - {ada: [hills, sea], is: answered, result: {chosen_options: [hills, sea]}}

- id: late-validation
  why: An invalid value leaves the request open; the error names the field.
  ask: {task: choice, options: [sea], params: {nights: {default: 5, type: integer, minimum: 3}}}
  then:
  - {ada: sea, form: {nights: 1}, is: refused, says: "field 'nights': 1 is less than the minimum of 3."}
  - {ada: sea, form: {nights: 4}, is: answered, result: {params_input: {nights: 4}}}

- why: An omitted field gets its default.
  ask: {task: choice, options: [sea], params: {nights: {default: 5, type: integer}, hotel: {type: string}}}
  then:
  - {ada: sea, form: {hotel: Astra}, is: answered, result: {params_input: {nights: 5, hotel: Astra}}}

- id: required-field
  why: A field without a default is required.
  ask: {task: form, params: {hotel: {type: string}}}
  then:
  - {ada: OK, is: refused, says: "field 'hotel' is required."}
  - {ada: OK, form: {hotel: Astra}, is: answered, result: {params_input: {hotel: Astra}}}

- id: unknown-keys
  why: The error for an unknown field lists the valid fields.
  ask: {params: {reason: {default: ""}}}
  then:
  - {ada: Approve, form: {hotel: Astra}, is: refused, says: "unknown field 'hotel': the fields are 'reason'."}

- why: A required comment must not be blank.
  ask: {comment: required}
  then:
  - {ada: Approve, is: refused, says: "a comment is required"}
  - {ada: Approve, comment: "  ", is: refused, says: a comment is required}
  - {ada: Approve, comment: fine, is: approved, result: {comment: fine, params_input: {}}}

- why: A comment can be required for rejections only.
  ask: {comment: required_on_reject}
  then:
  - {ada: Reject, is: refused, says: "a comment is required when rejecting"}
  - {ada: Approve, is: approved}

- why: Assignees, comments and timers also apply to choices; the first answer decides.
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

- why: A dependent field takes only the options for the value of its parent.
  ask:
    task: choice
    options: [sea]
    params:
      country: {default: DE, type: string}
      city: {default: Berlin, type: string, depends_on: country, options_map: {DE: [Berlin], FR: [Paris, Lyon]}}
  then:
  - {ada: sea, form: {country: FR, city: Berlin}, is: refused, says: "choose from 'Paris', 'Lyon'."}
  - {ada: sea, form: {country: FR}, is: refused, says: "field 'city' is not an option for this value of 'country'"}
  - {ada: sea, form: {city: Paris}, is: refused, says: "choose from 'Berlin'."}
  - {ada: sea, form: {country: FR, city: Lyon}, is: answered, result: {params_input: {country: FR, city: Lyon}}}
