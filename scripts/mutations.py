"""Break one line of a copy of the provider at a time, and report whether the generated histories notice.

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
    "changed-result-released": ("if state.held is not None and _bound(result) != state.held:", "if False:"),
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
    "answer-refused-while-counting": ("if counting or request.status is RequestStatus.BUSY:", "if False:"),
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

#: Patterns for the plans in which a mutation can have an effect. Without an entry, that is most of them.
RELEVANT = {
    "correction-keeps-votes": ("'required_approvals': (2|'all')",),
    "exclusions-ignored": ("allow_self_approval|distinct_from", r"\banswer\b"),
    "escalation-starts-at-once": ("'escalation'",),
    "one-round-too-many": ("max_rounds",),
    "start-needs-every-parent": ("Shape (joins|bypass|branch|reject_branch),",),
    "retry-taken-for-clear": ("crash",),
    "answer-refused-while-counting": ("answer_while_counting", "required_approvals"),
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


def search(name: str | None, options: list[str]) -> str | None:
    """Run the histories against a mutation, or the unchanged provider, and return the first failure."""
    with tempfile.TemporaryDirectory(prefix="handoff-mutation-") as directory:
        if name:
            mutate(name, Path(directory))
        command = [sys.executable, "-m", "tests.model.generated", *options]
        environment = os.environ | {"PYTHONPATH": directory}
        done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    failure = re.search(r"\d+ s, history \d+ .*FAILED.*", done.stdout)
    if done.returncode and not failure:
        raise RuntimeError(f"The search did not finish:\n{done.stderr}")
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
    options = ["--seed", "0", "--histories", "50", *options]
    if not arguments.no_baseline and (failure := search(None, options)):
        sys.exit(f"The unchanged provider fails: {failure}")
    missed = 0
    for name in arguments.mutations:
        having = () if arguments.all_plans else RELEVANT.get(name, ())
        failure = search(name, [*options, *(("--having", *having) if having else ())])
        missed += failure is None
        print(f"{name}: {failure or 'MISSED'}", flush=True)
    print(f"{len(arguments.mutations) - missed} of {len(arguments.mutations)} mutations were noticed.")
    return int(missed > 0)


if __name__ == "__main__":
    sys.exit(main())
