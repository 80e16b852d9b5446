# What happens if a function asks other questions when it runs again. tests/unit/sdks/test_questions.py runs each
# example with ask() and with ask_human of the Go, Python and Rust SDKs.
#
# runs:     The questions of each run of the function. One question is answered between two runs. A question is its
#           body, or a mapping. The subject defaults to "Pay?", and the options to Approve and Reject.
# strict:   Not set by default.
# catches:  Whether the function ignores errors and continues with the next question.
# upgraded: Whether the first run was made by a release that recorded no digests.
# used:     The bodies for which the last run gets an answer.
# error:    A part of the message with which the last run fails, without retries. Otherwise it succeeds.
# reports:  How many changes all runs report together. The default is 0.
# unread:   How many answers an SDK reports as not read. The default is 0.
# ask:      The expectations that differ for ask(), which never accepts other options or an unread answer.

unchanged:
  runs: [[A, "Größe: 5 €"], [A, "Größe: 5 €"], [A, "Größe: 5 €"]]
  strict: true
  used: [A, "Größe: 5 €"]
repeated-question:
  runs: [[A, A], [A, A], [A, A]]
  strict: true
  used: [A, A]
item-is-appended:
  runs: [[A], [A, B], [A, B]]
  strict: true
  used: [A, B]
open-question-is-last:
  runs: [[A, B], [A, C], [A, C]]
  strict: true
  used: [A, C]
initial-value-changes:
  runs: [[{body: A, value: 1}], [{body: A, value: 2}]]
  strict: true
  used: [A]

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
item-is-inserted:
  runs: [[A, B], [A, B], [N, A, B]]
  used: [N]
  reports: 1
  error: question 1
item-is-inserted-strict:
  runs: [[A, B], [A, B], [N, A, B]]
  strict: true
  used: []
  error: body

# A loop asks again until the count is acceptable. Each run shows the current count at every position.
check-again: &check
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
# By default it could be a list whose first item was paid elsewhere.
check-again-needs-allowed-changes: {<<: *check, strict: null, used: [], reports: 1, error: question 2}
twins-do-not-excuse-a-shift:
  runs: [[A, A, B], [A, A, B], [A, A, B], [A, B]]
  strict: false
  used: [A]
  error: question 3

amount-changes: &amount
  runs: [[42 EUR], [4200 EUR]]
  used: [4200 EUR]
  reports: 1
amount-changes-strict: {<<: *amount, strict: true, used: [], reports: 0, error: body}
amount-changes-allowed: {<<: *amount, strict: false, reports: 0}
strict-error-cannot-be-ignored:
  runs: [[A, B], [A, B], [N, B]]
  strict: true
  catches: true
  used: []
  error: body
timestamp-is-reported-once:
  runs: [[at 9, B, C], [at 10, B, C], [at 11, B, C], [at 12, B, C]]
  used: [at 12, B, C]
  reports: 1
approved-step-changes-a-count:
  runs:
    - [{subject: "Delete?", body: 3 rows}]
    - [{subject: "Delete?", body: 3 rows}, {subject: "Vacuum?", body: 0 rows}]
    - [{subject: "Delete?", body: 0 rows}, {subject: "Vacuum?", body: 0 rows}]
  used: [0 rows, 0 rows]
  reports: 1

options-change: &options
  runs: [[A], [{body: A, options: [Approve, Later]}]]
  used: [A]
  reports: 1
  ask: {used: [], reports: 0, error: options}
options-change-strict: {<<: *options, strict: true, used: [], reports: 0, error: options}

limit-is-raised-strict: &unread
  runs: [[A], []]
  strict: true
  used: []
  unread: 1
  error: no longer asked
limit-is-raised: &warned {<<: *unread, strict: null, error: null, ask: {error: no longer asked}}
missing-file-has-arrived: {<<: *warned, strict: false}
unread-answer-of-an-earlier-release: {<<: *warned, strict: true, upgraded: true}
first-question-vanishes: &vanished
  <<: *unread
  runs: [[{subject: "Exceed the limit?", body: A}, B], [B]]
  ask: {error: its name changed}
reordered-questions-name-the-remedy: {<<: *vanished, error: ask before you start them}
vanished-question-cannot-be-ignored: {<<: *vanished, catches: true}
last-item-leaves-the-list: {<<: *unread, runs: [[A, B], [A, B], [A]], used: [A]}

earlier-release-is-compared-as-before:
  runs: [[42 EUR, B], [4200 EUR, B], [4200 EUR, B]]
  strict: true
  upgraded: true
  used: [4200 EUR, B]
new-question-after-an-upgrade-is-compared:
  runs: [[A, B], [A, B], [A, C]]
  strict: true
  upgraded: true
  used: [A]
  error: body
