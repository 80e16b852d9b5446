# What happens if a function asks other questions when it runs again. tests/unit/sdks/test_questions.py runs each
# example with ask() and with ask_human of the Go, Python and Rust SDKs.
#
# runs:        The questions of each run of the function. One question is answered between two runs. A question is its
#              body, or a mapping. The subject defaults to "Pay?", and the options to Approve and Reject. Each has a
#              form with one value and its description, and Approve as its default. The user ada answers.
# strict:      Not set by default, which is the same as true.
# catches:     Whether the function ignores errors and continues with the next question.
# chooses:     The option of every answer. The default is Approve.
# times_out:   Whether timeouts give the answers, instead of a user.
# upgraded:    Whether the first run was made by a release that recorded no digests ("none"), or none of the form's
#              values ("text").
# used:        The bodies for which the last run gets an answer.
# waits:       The body of the question with which the last run suspends the task.
# error:       A part of the message with which the last run fails, without retries. Without either, it succeeds.
# asked_again: How many requests say that they are asked again. They have defaults only after a timeout.
# unread:      How many answers an SDK reports as not read. The default is 0.
# ask:         The expectations that differ for ask(), which never accepts other options or an unread decision.

unchanged:
  runs: [[A, "Größe: 5 €"], [A, "Größe: 5 €"], [A, "Größe: 5 €"]]
  used: [A, "Größe: 5 €"]
repeated-question:
  runs: [[A, A], [A, A], [A, A]]
  used: [A, A]
item-is-appended:
  runs: [[A], [A, B], [A, B]]
  used: [A, B]
open-question-is-last:
  runs: [[A, B], [A, C], [A, C]]
  used: [A, C]

# The question just answered is asked once more.
amount-changes: &amount
  runs: [[42 EUR], [4200 EUR]]
  used: []
  waits: 4200 EUR
  asked_again: 1
amount-changes-strict: {<<: *amount, strict: true}
amount-changes-before-a-timeout: {<<: *amount, times_out: true}
amount-changes-allowed: {<<: *amount, strict: false, used: [4200 EUR], waits: null, asked_again: 0}
new-amount-is-approved:
  runs: [[42 EUR, B], [4200 EUR, B], [4200 EUR, B], [4200 EUR, B]]
  used: [4200 EUR, B]
  asked_again: 1
each-question-is-asked-once-more:
  runs: [[A], [N], [N, B], [N, C], [N, C]]
  used: [N, C]
  asked_again: 2
subject-changes: &subject
  runs: [[{subject: "Pay 42?", body: A}], [{subject: "Pay 4200?", body: A}]]
  used: []
  waits: A
  asked_again: 1
rejected-amount-changes: {<<: *subject, chooses: Reject}
approved-subject-is-reworded:
  <<: *subject
  runs: [[{subject: "Pay Acme?", body: A}], [{subject: "Pay Acme Ltd?", body: A}]]
another-subject-never-gets-the-answer: {<<: *subject, strict: false}
initial-value-changes: &value
  runs: [[{body: A, value: 1}], [{body: A, value: 2}]]
  used: []
  waits: A
  asked_again: 1
initial-value-changes-allowed: {<<: *value, strict: false, used: [A], waits: null, asked_again: 0}
options-change: &options
  runs: [[A], [{body: A, options: [Approve, Later]}]]
  used: []
  waits: A
  asked_again: 1
options-change-allowed:
  <<: *options
  strict: false
  used: [A]
  waits: null
  asked_again: 0
  ask: {used: [], waits: A, asked_again: 1}
description-of-a-field-changes:
  <<: *value
  runs: [[{body: A, description: Invoice 1}], [{body: A, description: Invoice 2}]]
assignee-is-replaced:
  <<: *value
  runs: [[{body: A, users: [ada]}], [{body: A, users: [cleo]}]]
question-gets-an-assignee:
  <<: *value
  runs: [[A], [{body: A, users: [cleo]}]]
another-assignee-is-replaced:
  runs: [[{body: A, users: [ada, bob]}], [{body: A, users: [ada, cleo]}]]
  used: [A]
assignee-of-a-delegate-stays:
  runs: [[{body: A, users: [bob]}], [{body: A, users: [bob, cleo]}]]
  used: [A]
amount-of-one-option-changes:
  runs: [[{body: 42 EUR, options: [Approve]}], [{body: 4200 EUR, options: [Approve]}]]
  used: []
  waits: 4200 EUR
  asked_again: 1

# A second change, or a change of an earlier question, fails the task.
timestamp: &timestamp
  runs: [[at 9], [at 10], [at 11]]
  used: []
  asked_again: 1
  error: already been asked again
timestamp-with-timeouts: {<<: *timestamp, times_out: true}
timestamp-with-one-option:
  <<: *timestamp
  runs: [[{body: at 9, options: [Approve]}], [{body: at 10, options: [Approve]}], [{body: at 11, options: [Approve]}]]
timestamp-allowed:
  runs: [[at 9, B, C], [at 10, B, C], [at 11, B, C], [at 12, B, C]]
  strict: false
  used: [at 12, B, C]
amount-changes-back:
  <<: *timestamp
  runs: [[42 EUR], [4200 EUR], [42 EUR]]
earlier-question-changes: &earlier
  runs: [[A, B], [A, B], [N, B]]
  used: []
  error: body
error-cannot-be-ignored: {<<: *earlier, catches: true}
earlier-initial-value-changes:
  runs: [[A, B], [A, B], [{body: A, value: 2}, B]]
  used: []
  error: initial values
approved-step-changes-a-count: &count
  runs:
    - [{subject: "Delete?", body: 3 rows}]
    - [{subject: "Delete?", body: 3 rows}, {subject: "Vacuum?", body: 0 rows}]
    - [{subject: "Delete?", body: 0 rows}, {subject: "Vacuum?", body: 0 rows}]
  used: []
  error: body
approved-step-changes-a-count-allowed: {<<: *count, strict: false, used: [0 rows, 0 rows], error: null}

# No question gets the answer of another.
paid-item-leaves-the-list: &shifted
  runs: [[A, B, C], [A, B, C], [B, C]]
  used: []
  error: question 2
shift-is-never-allowed: {<<: *shifted, strict: false}
shift-cannot-be-ignored: {<<: *shifted, catches: true}
items-are-swapped:
  runs: [[A, B], [A, B], [B, A]]
  used: []
  error: question 2
forms-are-swapped: &forms
  runs: [[A, {body: A, value: 2}], [A, {body: A, value: 2}], [{body: A, value: 2}, A]]
  used: []
  error: question 2
swap-is-never-allowed: {<<: *forms, strict: false}
item-is-inserted:
  runs: [[A, B], [A, B], [N, A, B]]
  used: []
  error: body

# A loop asks again until the count is acceptable. Each run shows the current count at every position.
check-again:
  runs: [[5 invalid], [0 invalid, 0 invalid], [0 invalid, 0 invalid]]
  strict: false
  used: [0 invalid, 0 invalid]
check-again-with-a-count-that-returns:
  runs:
    - [5 invalid]
    - [3 invalid, 3 invalid]
    - [5 invalid, 5 invalid, 5 invalid]
    - [3 invalid, 3 invalid, 3 invalid]
  strict: false
  used: [3 invalid, 3 invalid, 3 invalid]
twins-do-not-excuse-a-shift:
  runs: [[A, A, B], [A, A, B], [A, A, B], [A, B]]
  strict: false
  used: [A]
  error: question 3

# A decision must be read.
limit-is-raised: &unread
  runs: [[A], []]
  used: []
  unread: 1
  error: no longer asked
limit-is-raised-allowed: &warned {<<: *unread, strict: false, error: null, ask: {error: no longer asked}}
unread-answer-of-an-earlier-release: {<<: *warned, strict: null, upgraded: none}
last-item-leaves-the-list: {<<: *unread, runs: [[A, B], [A, B], [A]], used: [A]}
rejected-question-vanishes: &vanished
  runs: [[{subject: "Exceed the limit?", body: A}, B], [B]]
  chooses: Reject
  used: []
  error: Exceed the limit?
rejected-question-never-vanishes: {<<: *vanished, strict: false}
question-that-a-timeout-rejects-vanishes: {<<: *vanished, times_out: true}
question-of-an-earlier-release-vanishes: {<<: *vanished, upgraded: text}
any-option-but-approve-can-be-a-rejection:
  <<: *vanished
  runs:
    - [{subject: "Exceed the limit?", body: A, options: [Approve, Never]}]
    - [{body: B, options: [Approve, Never]}]
  chooses: Never
approved-question-with-other-options-vanishes:
  <<: *vanished
  runs: [[{subject: "Exceed the limit?", body: A, options: [Approve, Never]}, B], [B]]
  chooses: Approve
reordered-questions-name-the-remedy: {<<: *vanished, error: ask before you start them}
vanished-question-cannot-be-ignored: {<<: *vanished, catches: true}

# A function may stop asking a question with one option.
file-is-fixed:
  runs: [[&fix {subject: Fix the file, body: F, options: [Approve]}], []]
  used: []
file-is-fixed-at-the-second-request:
  runs: [[*fix], [*fix, *fix], []]
  used: []
next-question-follows-the-fixed-file:
  runs: [[*fix, A, B], [A, B], [A, B], [A, B]]
  used: [A, B]
file-is-fixed-later:
  runs: [[*fix, A], [*fix, A], [A]]
  used: [A]
question-after-the-fixed-file-changes:
  runs: [[*fix, A], [A], [B], [B]]
  used: [B]
  asked_again: 1
each-file-is-fixed-in-turn:
  runs:
    - [{subject: Fix a, body: F, options: [Approve]}]
    - [{subject: Fix b, body: F, options: [Approve]}]
    - [{subject: Fix c, body: F, options: [Approve]}]
    - []
  used: []
subject-with-a-timestamp-is-still-one-question:
  <<: *timestamp
  runs:
    - [{subject: "At 9:59?", body: F, options: [Approve]}]
    - [{subject: "At 10:00?", body: F, options: [Approve]}]
    - [{subject: "At 10:01?", body: F, options: [Approve]}]

earlier-release-is-compared-as-far-as-recorded:
  runs: [[42 EUR, B], [4200 EUR, B], [4200 EUR, B]]
  upgraded: none
  used: [4200 EUR, B]
new-question-after-an-upgrade-is-compared:
  runs: [[A, B], [A, B], [A, C]]
  upgraded: none
  used: [A]
  waits: C
  asked_again: 1
unchanged-question-survives-an-upgrade:
  runs: [[A, B], [A, B], [A, B]]
  upgraded: text
  used: [A, B]
changed-question-is-asked-again-after-an-upgrade: {<<: *amount, upgraded: text}
