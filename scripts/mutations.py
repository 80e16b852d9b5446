"""Break one line of a copy of the provider at a time, and report whether the tests notice.

The rules of the guards are judged by the tests in ``TESTS``, and all others by the generated histories.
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
    "quorum-of-one": ("if not counting.missing(rules, votes):", "if vote.approved:"),
    "rejection-needs-one-more": (
        '"rejected") >= rules.required_rejections',
        '"rejected") > rules.required_rejections',
    ),
    "correction-keeps-votes": ("(_agree(vote, other) if other.approved", "(True if other.approved"),
    "groups-ignored": ("slots = unfilled(rules.groups, approved)", "slots = {}"),
    "exclusions-ignored": ("return bool(theirs & own)", "return False"),
    "escalation-starts-at-once": ("return max(state.level, due)", "return len(state.policy.levels)"),
    "exclusive-step-keeps-assignees": ("if step.exclusive and step.people:", "if False:"),
    "one-round-too-many": ("state.round < rules.max_rounds", "state.round <= rules.max_rounds"),
    "comment-not-required": ('if rules.comment == "required":', "if False:"),
    "delegate-votes-twice": ("on_behalf_of=delegator))", "on_behalf_of=None))"),
    "changed-result-released": ("if expected is not None and found != expected:", "if False:"),
    # The guards
    "user-may-mark-success": (
        "return self.user is not None and apiserver.may_edit_variable(self.user, keys.Variable.DELEGATIONS)",
        "return self.user is not None and True",
    ),
    "partial-clear-allowed": ("needed.add(task_id)", "pass"),
    "start-ignores-pending": ('if decision.state == "success":', "if True:"),
    "start-ignores-indirect-approvals": (
        "found = denied.get(parent.task_id, {None: None})",
        "found = {None: None}",
    ),
    "start-needs-every-parent": ("return None if None in denials else min(", "return min("),
    "retry-taken-for-clear": ("if attempt.max_tries != previous.max_tries or", "if attempt.max_tries or"),
    "answer-refused-while-counting": (
        "if request.vote_being_counted is not None:\n            return _D",
        "if False:\n            return _D",
    ),
    # Order and deadline
    "tickets-ignored": (
        "if stored.released or stored.arrived_at is None or stored.expires <= float(now):",
        "if True:",
    ),
    "late-answer-accepted": ("deadline is not None and given.arrived_at > deadline", "False"),
    "timeout-ignores-tickets": ("if not plugin_calls.has_delayed_answers(ti):", "if True:"),
    # Skipping
    "majority-is-one": ("instances // 2 + 1", "1"),
    "rejection-skips-first-index": (
        "instances = [(name, index) for name in",
        "instances = [(name, 0) for name in",
    ),
    "only-direct-tasks-skipped": ("all_levels = self.ignore_downstream_trigger_rules", "all_levels = False"),
    "chosen-branch-skipped": ("if one.task_id not in followed]", "if one.task_id not in chosen[1:]]"),
    "summary-needs-one": ("approved >= self._needed(total)", "approved >= 1"),
}

_TABLES = ("tests/unit/guards",)
_STARTS = ("tests/model/test_start_check.py", "-k")
_FAILURES = ("tests/model/test_guard_failures.py", "-k")
_ROWS = ("tests/model/test_generated_tables.py",)
_CLASSES = ("tests/unit/results/test_generated_rows.py",)
_FRAMES = ("tests/unit/results/test_frames.py", "-k", "as_it_was_shown")
_EXPORT = ("tests/model/test_export_generated.py",)
_PROMISE = ("tests/unit/results/test_promise.py",)
#: Mutations that particular tests must notice, with the arguments for pytest.
TESTS = {
    # Tables
    "excluded-change-released": (
        "Selected(key, position, self._old_positions[key], {})",
        "Selected(key, position, self._old_positions[key] if position is None else None, {})",
        _ROWS,
    ),
    "draft-drops-earlier-changes": ("{key: dict(row) for key, row in current.changes.items()}", "{}", _ROWS),
    "proposed-rows-exported": (
        "if list(rows.values()) != list(self.review.proposed.values()):",
        "if False:",
        _ROWS,
    ),
    # The export
    "failed-attempt-releases": ("if ti_id not in self._provisional:", "if True:", _EXPORT),
    "sum-omits-text": (
        "if is_blank(value):\n            return Decimal(0)",
        "if isinstance(value, str | None):\n            return Decimal(0)",
        _EXPORT,
    ),
    # Results
    "result-not-compared": (
        "difference = first_difference(shown, read, path)",
        "difference = None",
        _CLASSES,
    ),
    "alias-not-written": ("if keys.reads_what_it_writes(cls):", "if True:", _CLASSES),
    "serialization-alias-ignored": (
        "return field.serialization_alias or field.alias",
        "return field.alias",
        _CLASSES,
    ),
    "correction-under-shown-key": (
        "keys.as_input(cls, {**edited, **(rows or {})})",
        "edited | (rows or {})",
        _CLASSES,
    ),
    "calculated-field-passed": ("or all(field.init for field in fields)", "or True", _CLASSES),
    "input-ignores-serializer": ("if any(_is_rewritten(model, name, cell)", "if any(False", _CLASSES),
    "frame-renumbered": (
        "else frame.iloc[positions]",
        "else frame.iloc[positions].reset_index(drop=True)",
        _FRAMES,
    ),
    "frame-keeps-types-of-before": (
        "rows = self._convert_columns(rows)",
        "rows = rows.astype(object)",
        _FRAMES,
    ),
    "lost-correction-accepted": ("return kind.same(released, old) and", "return False and", _PROMISE),
    "correction-not-read-back": (
        "read = final if final is self.result else",
        "read = final if True else",
        _PROMISE,
    ),
    # Matching items
    "swapped-literals-match": ("by_length <= 1", "True", _TABLES),
    "moved-literals-match": (" and not any(moved)", "", _TABLES),
    "mapped-inputs-not-followed": ("while task.needs_all and len(", "while False and len(", _TABLES),
    "gaps-not-counted": ("all(counts.get(n) == expected for n in names)", "True", _TABLES),
    "zipped-results-match": ("if _zipped(task) & (gaps", "if False and (gaps", _TABLES),
    "edited-dag-keeps-matches": ("self.results & other.results", "self.results | other.results", _TABLES),
    "approved-results-excluded": (
        "if routing is None or name in routing.absent:",
        "if routing is None:",
        _TABLES,
    ),
    "unmatched-items-not-reported": ("if names := unmatched_tasks(task):", "if names := []:", _TABLES),
    "reported-task-matches": ('return text.escaped(name) in listed.split(", ")', "return False", _TABLES),
    "deleted-xcoms-match": (" or not any(one.xcoms for one in instances)", "", _TABLES),
    # Starting a task
    "list-of-items-counts": (
        "listing = node.producers - by_item if by_item else ()",
        "listing = ()",
        _TABLES,
    ),
    "unmatched-needs-one-item": ("if not (parent.is_mapped and node.is_mapped):", "if True:", _TABLES),
    "later-step-needs-one-item": ("not in node.producers and any(related)", "is None", _TABLES),
    "unasked-item-is-a-veto": ("if one.state == NOT_ASKED else", "if False else", _TABLES),
    "late-rejection-excludes": ("has_run = node is not self.task and", "has_run = False and", _TABLES),
    "late-rejection-counts": ("if node.trigger_rule in _EARLY else ():", "if False else ():", _TABLES),
    "teardown-counts": ("[] if node is self.task else [one", "[] if True else [one", _TABLES),
    "indirect-setups-ignored": ("if not self._setups:", "if True:", _TABLES),
    "one-index-is-enough": ("all(_has_indexes_of(node, decider, items) for node in below)", "True", _TABLES),
    "index-0-left-to-empty-operator": (
        "one.inherits_from_empty_operator or ",
        "",
        (*_STARTS, "empty_operator"),
    ),
    # Evidence
    "success-needs-no-record": ("never_asked = not found.has_request and", "never_asked = True or", _TABLES),
    "reject-in-row-ignored": ('state == "success" and REJECT in found.chosen', "False", _TABLES),
    "last-vote-is-the-outcome": ("found.chosen and not has_quorum", "found.chosen", _TABLES),
    "marked-skip-not-recorded": ('if ti.state == "skipped":', "if False:", (*_STARTS, "skipping_a_pending")),
    "subclass-leaves-no-record": ("and not self._has_outcome", "and False", (*_STARTS, "decides_by_itself")),
    # Clears and failures
    "failed-input-needs-more": ("rerun.state in _WITHOUT_RESULT and not had_result", "False", _TABLES),
    "marked-input-needs-nothing": (" and not had_result", "", _TABLES),
    "unknown-version-is-read": ('if serialized.get("__version") not in _VERSIONS:', "if False:", _TABLES),
    "unknown-edges-are-read": ("if not any(parents.values()) and", "if False and", _TABLES),
    "error-allows-start": ("and not may_have_approvals(", "and bool(", (*_FAILURES, "after_a_restart")),
    "switch-keeps-guards": (
        'if name in GUARDS and not switch("guards"):',
        "if False:",
        (*_FAILURES, "one_setting"),
    ),
}
MUTATIONS |= {name: (pattern, replacement) for name, (pattern, replacement, _) in TESTS.items()}

#: Patterns for the plans in which a mutation can have an effect. Without an entry, that is most of them.
RELEVANT = {
    "correction-keeps-votes": ("'required_approvals': (2|'all')",),
    "exclusions-ignored": ("allow_self_approval|distinct_from", r"\banswer\b"),
    "escalation-starts-at-once": ("'escalation'",),
    "one-round-too-many": ("max_rounds",),
    "start-needs-every-parent": ("Shape (joins|bypass|branch|reject_branch),",),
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
    "changed-result-released": ("ask: task.approval", "result=ask"),
    "partial-clear-allowed": ("quotes=",),
    "start-ignores-pending": ("mark_downstream", "prepare:"),
    "start-ignores-indirect-approvals": ("mark_downstream", "prepare:"),
    "majority-is-one": ("'reject_policy': 'majority'", "report: .*'ask'"),
    "rejection-skips-first-index": ("Shape mapped_group",),
    "only-direct-tasks-skipped": ("Shape joins", " ask: .*ignore_downstream_trigger_rules"),
    "summary-needs-one": ("Shape summary", "'require': (?!'any')"),
}


def locate(pattern: str, package: Path = PACKAGE) -> Path:
    """Return the file that contains a pattern.

    :raises LookupError: Unless the pattern occurs exactly once.
    """
    files = sorted(package.rglob("*.py"))
    found = [file for file in files for _ in range(file.read_text().count(pattern))]
    if len(found) != 1:
        raise LookupError(f"Expected {pattern!r} once in {package}, found it {len(found)} times.")
    return found[0]


def mutate(name: str, directory: Path) -> Path:
    """Copy the provider into a directory, apply a mutation to the copy, and return the changed file."""
    pattern, replacement = MUTATIONS[name]
    package = directory / PACKAGE.name
    shutil.copytree(PACKAGE, package, ignore=shutil.ignore_patterns("__pycache__"))
    file = locate(pattern, package)
    file.write_text(file.read_text().replace(pattern, replacement))
    return file


def search(name: str | None, command: list[str]) -> str | None:
    """Run the tests against a mutation, or the unchanged provider, and return the first failure."""
    with tempfile.TemporaryDirectory(prefix="handoff-mutation-") as directory:
        if name:
            mutate(name, Path(directory))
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
    arguments, options = parser.parse_known_args()
    for name in arguments.mutations:
        locate(MUTATIONS[name][0])  # Fail at once if a line was reworded.

    def command(name: str, *, narrow: bool) -> list[str]:
        if name in TESTS:
            return ["pytest", "-q", "-x", "-m", "not full", *TESTS[name][2]]
        having = RELEVANT.get(name, ()) if narrow and not arguments.all_plans else ()
        histories = ["tests.model.generated", "--seed", "0", "--histories", "50", *options]
        return [*histories, *(("--having", *having) if having else ())]

    baselines = dict.fromkeys(tuple(command(name, narrow=False)) for name in arguments.mutations)
    for one in () if arguments.no_baseline else baselines:
        if failure := search(None, list(one)):
            sys.exit(f"The unchanged provider fails: {failure}")
    missed = 0
    for name in arguments.mutations:
        failure = search(name, command(name, narrow=True))
        missed += failure is None
        print(f"{name}: {failure or 'MISSED'}", flush=True)
    print(f"{len(arguments.mutations) - missed} of {len(arguments.mutations)} mutations were noticed.")
    return int(missed > 0)


if __name__ == "__main__":
    sys.exit(main())
