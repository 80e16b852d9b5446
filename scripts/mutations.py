"""Break one line of a copy of the provider at a time, and report whether the tests notice.

The rules of the guards are judged by the tests in ``TESTS``, and all others by the generated histories,
or with --ci by the tests in ``CI_TESTS``.

Other options, such as --minutes and --seed, are passed to ``python -m tests.model.generated``. The unchanged
provider must pass with the same options.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PACKAGE = ROOT / "provider" / "airflow_handoff"

#: Each mutation replaces a string that occurs exactly once in the provider.
MUTATIONS = {
    # The rules
    "quorum-of-one": ("if counting.has_quorum(rules, votes):", "if vote.approved:"),
    "rejection-needs-one-more": (
        '"rejected") >= rules.required_rejections',
        '"rejected") > rules.required_rejections',
    ),
    "correction-keeps-votes": ("return _have_same_values(new_approval, vote)", "return True"),
    "groups-ignored": ("slots = unfilled(rules.groups, approved)", "slots = {}"),
    "exclusions-ignored": (
        "bool(_normalize_identifiers(user) & _normalize_identifiers(self.person))",
        "False",
    ),
    "escalation-starts-at-once": ("return max(state.level, due)", "return len(state.policy.levels)"),
    "exclusive-step-keeps-assignees": ("if step.exclusive and step.people:", "if False:"),
    "one-round-too-many": ("max_rounds - self.round, 0)", "max_rounds - self.round + 1, 0)"),
    "comment-not-required": ('if rules.comment == "required":', "if False:"),
    "delegate-votes-twice": ("now), on_behalf_of=delegator)", "now), on_behalf_of=None)"),
    "changed-result-released": (
        "if expected_digest is not None and actual_digest != expected_digest:",
        "if False:",
    ),
    # The guards
    "user-may-mark-success": (
        "is_op = apiserver.may_edit_variable(self.user, keys.Variable.DELEGATIONS, dag_id)",
        "is_op = True",
    ),
    "records-unprotected": ("or not _is_protected(call, path) or", "or True or"),
    "summary-counts-void-outcomes": (
        'return state == "success" or (state == "failed"',
        "return True or (True",
    ),
    "partial-clear-allowed": ("task_ids_to_clear.add(task_id)", "pass"),
    "start-ignores-pending": ('if self.state in ("success", DISPLACED):', "if True:"),
    "start-ignores-indirect-approvals": (
        " denials = denials_by_task.get(parent.task_id, {None: None})",
        " denials = {None: None}",
    ),
    "start-needs-every-parent": (
        "if None in denials:\n        return None",
        "if False:\n        return None",
    ),
    "retry-taken-for-clear": ("if attempt.max_tries != previous.max_tries or", "if attempt.max_tries or"),
    "answer-refused-while-counting": (
        "if self.vote_being_counted is not None:\n            return TaskPhase",
        "if False:\n            return TaskPhase",
    ),
    # Order and deadline
    "tickets-ignored": (
        "if details.released or details.arrived_at is None or details.expires <= float(now):",
        "if True:",
    ),
    "late-answer-accepted": ("deadline is not None and arrived_at > deadline", "False"),
    "timeout-ignores-tickets": ('if unprocessed.get("tickets"):', "if False:"),
    "timeout-overrules-users": (
        "if not explanation:\n            return self._apply",
        "if True:\n            return self._apply",
    ),
    # Skipping
    "majority-is-one": ("instances // 2 + 1", "1"),
    "rejection-skips-first-index": (
        "instances = [(name, index) for name in",
        "instances = [(name, 0) for name in",
    ),
    "only-direct-tasks-skipped": ("self._rules.ignore_downstream_trigger_rules and not", "False and not"),
    "chosen-branch-skipped": ("if target.task_id not in followed", "if target.task_id not in chosen[1:]"),
    "summary-needs-one": (">= self._count_needed_approvals(total)", ">= 1"),
}

_TABLES = (
    "tests/unit/hitl/guards",
    "tests/unit/checks/test_wiring.py",
    "tests/unit/request/downstream",
)
_READS = ("tests/model/access/test_read_access.py", "-k")
_DRAFTS = ("tests/model/results/test_rounds.py", "-k")
_ROUNDS = ("tests/model/messages/test_rounds.py", "-k")
_RETRIES = ("tests/model/answers/test_decisions_after_retries.py", "-k")
_STARTS = ("tests/model/guards/test_start_check.py", "-k")
_FAILURES = ("tests/model/guards/test_guard_failures.py", "-k")
_ROWS = ("tests/model/results/test_generated_tables.py",)
_CLASSES = ("tests/unit/results/tables/test_generated_rows.py",)
_FRAMES = ("tests/unit/results/tables/test_frames.py", "-k", "as_it_was_shown")
_EXPORT = ("tests/model/records/test_export_generated.py",)
_PROMISE = ("tests/unit/results/test_promise.py",)
#: Mutations that particular tests must notice, with the arguments for pytest.
TESTS = {
    # Retries
    "rule-overrides-users": ("    return not events\n", "    return True\n", (*_RETRIES, "rule_does_not")),
    "overtaken-approval-decides": ("and event in assessment.overtaken", "and False", (*_RETRIES, "veto")),
    # Drafts and rounds
    "draft-with-secret-stored": ("if _has_masked_values(state, fields):", "if False:", (*_DRAFTS, "secret")),
    "draft-stored-unencrypted": ("    if _may_store_drafts():", "    if True:", (*_DRAFTS, "fernet_key")),
    "changed-draft-restored": ("if not state.has_digest(draft.digest):", "if False:", (*_DRAFTS, "digest")),
    "retry-forgets-final-rejection": ('"final": bool(details.final)', '"final": False', (*_ROUNDS, "final")),
    "previous-body-unmasked": (
        "masked_body = secrets.redact_in_task(get_description(state))",
        "masked_body = get_description(state)",
        (*_ROUNDS, "previous_body"),
    ),
    "download-has-typed-secret": (
        "shows_typed_secrets=False",
        "shows_typed_secrets=True",
        (*_ROUNDS, "download"),
    ),
    # Edits
    "moved-item-runs": (
        "is_literal_success = index == literal_index",
        "is_literal_success = False",
        ("tests/model/guards/test_mapped_items.py", "-k", "sorted_and_reworded"),
    ),
    # Permissions and joins
    "history-lists-every-dag": (
        "if reader.filter_listed_dags(dag_ids) != dag_ids:",
        "if False:",
        (*_READS, "history"),
    ),
    "deleted-dags-pass-to-their-successors": (
        "return () if self.may_read_deleted_dags else (deleted_dags.match_living_dags(),)",
        "return ()",
        ("tests/model/records/test_deleted_dags.py",),
    ),
    "backup-needs-no-permission": (
        'if not apiserver.may_access(user, "GET", "AUDIT_LOG", checked_dag_id):',
        "if False:",
        (*_READS, "entries"),
    ),
    "marked-approval-is-bypassed": (
        "InstanceDecision(state, plan.after_mark if",
        "InstanceDecision(state, None if",
        ("tests/model/guards/test_conditional_approvals.py", "-k", "chosen_approval_as_skipped"),
    ),
    "viewer-may-withdraw": (
        "return is_requester and apiserver.may_access(",
        "return is_requester or apiserver.may_access(",
        ("tests/model/answers/test_withdrawal.py", "-k", "viewer"),
    ),
    "delegate-fills-no-slot": (
        "vote.counts_for for vote in seated_votes",
        "vote.respondent for vote in seated_votes",
        ("tests/unit/operators/test_rules.py", "-k", "delegate"),
    ),
    # Tables
    "excluded-change-released": (
        "self._old_positions[key], cells={})",
        "self._old_positions[key] if position is None else None, cells={})",
        _ROWS,
    ),
    "draft-drops-earlier-changes": (
        "{key: dict(row) for key, row in current_patch.changes.items()}",
        "{}",
        _ROWS,
    ),
    "proposed-rows-exported": (
        "if list(rows.values()) != list(self.review.proposed.values()):",
        "if False:",
        _ROWS,
    ),
    # The export
    "failed-attempt-releases": ("if ti_id not in self._provisional_outcomes:", "if True:", _EXPORT),
    "sum-omits-text": (
        "if is_blank(value):\n            return Decimal(0)",
        "if isinstance(value, str | None):\n            return Decimal(0)",
        _EXPORT,
    ),
    # Results
    "result-not-compared": (
        "find_first_mismatch(shown_value, received_value, path)",
        "None",
        _CLASSES,
    ),
    "alias-not-written": ("if keys.accepts_own_output(cls):", "if True:", _CLASSES),
    "serialization-alias-ignored": (
        "return field.serialization_alias or field.alias",
        "return field.alias",
        _CLASSES,
    ),
    "correction-under-shown-key": (
        "keys.rename_to_input_keys(cls, {**edited, **(rows or {})})",
        "{**edited, **(rows or {})}",
        _CLASSES,
    ),
    "calculated-field-passed": ("or all(field.init for field in fields)", "or True", _CLASSES),
    "input-ignores-serializer": (
        "if any(_is_changed_by_serializer(model, name, cell)",
        "if any(False",
        _CLASSES,
    ),
    "frame-renumbered": (
        "return frame.iloc[positions]",
        "return frame.iloc[positions].reset_index(drop=True)",
        _FRAMES,
    ),
    "frame-keeps-types-of-before": (
        "rows = self._convert_columns(rows)",
        "rows = rows.astype(object)",
        _FRAMES,
    ),
    "lost-correction-accepted": ("value_type.are_equal(released, old)", "False", _PROMISE),
    "correction-not-read-back": (
        "if corrected_result is not self.result:",
        "if False:",
        _PROMISE,
    ),
    # Matching items
    "swapped-literals-match": ("differing_lists <= 1", "True", _TABLES),
    "moved-literals-match": ("item != other_item and item in other_items", "False", _TABLES),
    "mapped-inputs-not-followed": ("while task.needs_all:", "while False:", _TABLES),
    "gaps-not-counted": (
        "all(counts.get(task_id) == expected for task_id in tasks_to_count)",
        "True",
        _TABLES,
    ),
    "zipped-results-match": ("if zipped_producers & producers_with_gaps:", "if False:", _TABLES),
    "edited-dag-keeps-matches": ("self.results & other.results", "self.results | other.results", _TABLES),
    "approved-results-excluded": (
        "if routing is None or name in routing.absent:",
        "if routing is None:",
        _TABLES,
    ),
    "unmatched-items-not-reported": ("(names := find_unmatched_tasks(task))", "(names := [])", _TABLES),
    "reported-task-matches": ('text.escape_markdown(name) in task_list.split(", ")', "False", _TABLES),
    "deleted-xcoms-match": ("not any(records.xcoms for records in instances)", "False", _TABLES),
    # Starting a task
    "list-of-items-counts": (
        "node.producers - per_item_parent_ids",
        "()",
        _TABLES,
    ),
    "unmatched-needs-one-item": ("if not (parent.is_mapped and node.is_mapped):", "if True:", _TABLES),
    "later-step-needs-one-item": ("not in node.producers and any(related)", "is None", _TABLES),
    "unasked-item-is-a-veto": (
        "instance_denials.append(get_denial(upstream_denials, index))",
        "instance_denials.append(denials[index])",
        _TABLES,
    ),
    "late-rejection-excludes": (
        "node is not self.task and node.trigger_rule in START_EARLY",
        "False",
        _TABLES,
    ),
    "late-rejection-counts": ("if node.trigger_rule in START_EARLY:", "if False:", _TABLES),
    "teardown-counts": (
        "_NeededParents(required=[], alternatives=setups)",
        "_NeededParents(required=[], alternatives=[])",
        _TABLES,
    ),
    "indirect-setups-ignored": ("if not self._setups:", "if True:", _TABLES),
    "one-index-is-enough": (
        "all(has_same_indexes(node, decider, items) for node in self._list_nodes_after(decider))",
        "True",
        _TABLES,
    ),
    "index-0-left-to-empty-operator": (
        "task.inherits_from_empty_operator or getattr(",
        "False or getattr(",
        (*_STARTS, "empty_operator"),
    ),
    # Evidence
    "success-needs-no-record": (
        "never_asked = not records.has_request and",
        "never_asked = True or",
        _TABLES,
    ),
    "reject-in-row-ignored": ('state == "success" and REJECT in records.chosen', "False", _TABLES),
    "last-vote-is-the-outcome": (
        "records.chosen and not node.rules.may_have_quorum",
        "records.chosen",
        _TABLES,
    ),
    "marked-skip-not-recorded": ('if ti.state == "skipped":', "if False:", (*_STARTS, "skipping_a_pending")),
    "subclass-leaves-no-record": (
        "and keys.XCom.VOTES not in self._execution.records",
        "and False",
        (*_STARTS, "decides_by_itself"),
    ),
    # Clears and failures
    "failed-input-needs-more": ("if rerun.state not in _STATES_WITHOUT_RESULT:", "if True:", _TABLES),
    "marked-input-needs-nothing": ("ended_at <= started_at <= marked_at", "False", _TABLES),
    "unknown-version-is-read": ('if serialized.get("__version") not in _VERSIONS:', "if False:", _TABLES),
    "unknown-edges-are-read": ("if not any(parents.values()) and", "if False and", _TABLES),
    "error-allows-start": (
        "if dag_id and not may_have_approvals(",
        "if dag_id and bool(",
        (*_FAILURES, "after_a_restart"),
    ),
    "switch-keeps-guards": (
        'if name in GUARDS and not get_boolean("guards"):',
        "if False:",
        (*_FAILURES, "one_setting"),
    ),
}
MUTATIONS |= {name: (pattern, replacement) for name, (pattern, replacement, _) in TESTS.items()}

_RULES = ("tests/unit/operators/test_rules.py", "tests/unit/request/test_policy.py")
_OPERATORS = ("tests/unit/operators/test_hitl.py",)
_VOTES = ("tests/unit/server/services/answers/test_voting.py", "-k")
#: CI runs only a few histories. These tests notice the same mutations there; the default is ``_RULES``.
CI_TESTS = {
    "changed-result-released": ("tests/unit/results/test_held.py",),
    "user-may-mark-success": ("tests/unit/server/middleware/test_marks.py",),
    "records-unprotected": ("tests/model/guards/test_protected_records.py",),
    "partial-clear-allowed": _TABLES,
    "start-ignores-pending": _TABLES,
    "start-ignores-indirect-approvals": _TABLES,
    "start-needs-every-parent": _TABLES,
    "retry-taken-for-clear": ("tests/model/answers/test_recovery.py", "-k", "worker_is_killed"),
    "answer-refused-while-counting": (*_VOTES, "second_vote_waits"),
    "tickets-ignored": (*_VOTES, "ticket"),
    "late-answer-accepted": ("tests/unit/server/services/answers/test_answer.py", "-k", "late_answer"),
    "timeout-ignores-tickets": ("tests/model/answers/test_answer_order.py", "-k", "however_late"),
    "timeout-overrules-users": ("tests/model/answers/test_woken_tasks.py", "-k", "does_not_approve"),
    "majority-is-one": _TABLES,
    "rejection-skips-first-index": _OPERATORS,
    "only-direct-tasks-skipped": _OPERATORS,
    "chosen-branch-skipped": _OPERATORS,
}

#: Patterns for the plans in which a mutation can have an effect. Without an entry, that is most of them.
RELEVANT = {
    "correction-keeps-votes": ("'required_approvals': (2|'all')",),
    "exclusions-ignored": ("allow_self_approval|distinct_from", r"\banswer\b"),
    "escalation-starts-at-once": ("'escalation'",),
    "one-round-too-many": ("max_rounds",),
    "start-needs-every-parent": ("Shape (join|trigger_rules|bypass|branch|reject_branch),",),
    "retry-taken-for-clear": ("crash",),
    "answer-refused-while-counting": ("answer_while_counting", "required_approvals"),
    "tickets-ignored": ("overtake",),
    "late-answer-accepted": ("answer_late",),
    "timeout-ignores-tickets": ("answer_in_time",),
    "chosen-branch-skipped": ("Shape branch",),
    "groups-ignored": ("'groups'",),
    "exclusive-step-keeps-assignees": ("'exclusive'",),
    "comment-not-required": ("'comment': 'required'",),
    "delegate-votes-twice": ("'required_approvals': 2",),
    "changed-result-released": (": task.approval", "result="),
    "partial-clear-allowed": ("quotes=",),
    "start-ignores-pending": ("mark_downstream", "prepare"),
    "start-ignores-indirect-approvals": ("mark_downstream", "prepare"),
    "majority-is-one": ("'reject_policy': 'majority'", "report: .*'ask'"),
    "rejection-skips-first-index": ("Shape mapped_group",),
    "only-direct-tasks-skipped": ("Shape trigger_rules", " ask: .*ignore_downstream_trigger_rules"),
    "records-unprotected": ("auth manager simple", "edit_xcoms"),
    "summary-counts-void-outcomes": ("Shape summary",),
    "summary-needs-one": ("Shape summary", "'require': (?!'any')"),
}


def locate_pattern(pattern: str, package: Path = PACKAGE) -> Path:
    """Return the file that contains a pattern.

    :raises LookupError: Unless the pattern occurs exactly once.
    """
    files = sorted(package.rglob("*.py"))
    matches = [file for file in files for _ in range(file.read_text().count(pattern))]
    if len(matches) != 1:
        raise LookupError(f"Expected {pattern!r} once in {package}, found it {len(matches)} times.")
    return matches[0]


def apply_mutation(name: str, directory: Path) -> Path:
    """Copy the provider into a directory, apply a mutation to the copy, and return the changed file."""
    pattern, replacement = MUTATIONS[name]
    package = directory / PACKAGE.name
    shutil.copytree(PACKAGE, package)  # With its bytecode, so that only the changed file is compiled.
    file = locate_pattern(pattern, package)
    file.write_text(file.read_text().replace(pattern, replacement))
    return file


def find_first_failure(name: str | None, command: list[str]) -> str | None:
    """Run the tests against a mutation, or the unchanged provider, and return the first failure."""
    with tempfile.TemporaryDirectory(prefix="handoff-mutation-") as directory:
        if name:
            apply_mutation(name, Path(directory))
        command = [sys.executable, "-m", *command]
        environment = os.environ | {"PYTHONPATH": directory}
        done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    failure = re.search(r"\d+ s, history \d+ .*FAILED.*|^FAILED tests/.*", done.stdout, re.MULTILINE)
    if done.returncode and not failure:
        raise RuntimeError(f"The search did not finish:\n{done.stdout[-2000:]}{done.stderr}")
    return failure and failure[0]


def main() -> int:
    """Print one line per mutation. The exit status is 1 if one was missed."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--mutations", nargs="+", choices=MUTATIONS, default=MUTATIONS, metavar="NAME")
    parser.add_argument("--no-baseline", action="store_true", help="do not test the unchanged provider first")
    parser.add_argument(
        "--all-plans", action="store_true", help="also run plans that lack the mutated feature"
    )
    parser.add_argument("--ci", action="store_true", help="use only tests that CI runs")
    arguments, options = parser.parse_known_args()
    for name in arguments.mutations:
        locate_pattern(MUTATIONS[name][0])  # Fail at once if a line was reworded.

    def build_command(name: str, *, narrow: bool) -> list[str]:
        if name in TESTS:
            return ["pytest", "-q", "-x", "-m", "not full", *TESTS[name][2]]
        if arguments.ci:
            return ["pytest", "-q", "-x", "-m", "not full", *CI_TESTS.get(name, _RULES)]
        having = RELEVANT.get(name, ()) if narrow and not arguments.all_plans else ()
        histories = ["tests.model.generated", "--seed", "0", "--histories", "50", *options]
        return [*histories, *(("--having", *having) if having else ())]

    baselines = dict.fromkeys(tuple(build_command(name, narrow=False)) for name in arguments.mutations)
    for baseline in () if arguments.no_baseline else baselines:
        if failure := find_first_failure(None, list(baseline)):
            sys.exit(f"The unchanged provider fails: {failure}")
    missed = 0
    for name in arguments.mutations:
        failure = find_first_failure(name, build_command(name, narrow=True))
        missed += failure is None
        print(f"{name}: {failure or 'MISSED'}", flush=True)
    print(f"{len(arguments.mutations) - missed} of {len(arguments.mutations)} mutations were noticed.")
    return int(missed > 0)


if __name__ == "__main__":
    sys.exit(main())
