"""The documented effect of decisions on the tasks of one Dag run, implemented independently of Handoff."""

from __future__ import annotations

from collections import defaultdict

from tests.model.generated.conditions import ConditionModel
from tests.model.generated.plans import APPROVALS, BRANCHES, NEEDS_ONE, UNMATCHED
from tests.model.generated.rules import require

#: Whether a task runs, given the set of its parents' final states. ``failed`` includes ``upstream_failed``.
_RUNS = {
    "all_success": lambda states: states <= {"success"},
    "one_success": lambda states: "success" in states,
    "none_failed_min_one_success": lambda states: "success" in states and "failed" not in states,
    "all_done_min_one_success": lambda states: "success" in states and "skipped" not in states,
    "none_failed": lambda states: "failed" not in states,
    "none_skipped": lambda states: "skipped" not in states,
    "one_done": lambda states: bool(states & {"success", "failed"}),
    "all_failed": lambda states: states == {"failed"},
    "one_failed": lambda states: "failed" in states,
    "all_skipped": lambda states: states == {"skipped"},
    **dict.fromkeys(("all_done", "always"), lambda states: True),
    "all_done_setup_success": lambda states: "success" in states,
}


class RunModel:
    """The decisions in one Dag run, and what they allow."""

    def __init__(self, plan, requester):
        self.plan, self.requester = plan, requester
        #: Users who were the requester before the run's configuration was replaced.
        self.former_requesters = set()
        #: What ``source`` returned last.
        self.items = None
        #: Requests by task name and index. The index is the map index or the loop iteration, or else -1.
        self.requests = {}
        #: Every request that was opened, including the cleared ones.
        self.all_requests = []
        #: The outcomes of summaries and of requests whose state was set, by the same keys. An Op's success is
        #: ``marked``. Another state makes an approval ``overruled``, and a rejection a ``veto``. Skipping a
        #: pending approval is a ``veto`` too.
        self.verdicts = {}
        #: The items that each HITL task has ever approved.
        self.approved = defaultdict(set)
        #: Who received the slots of assignees, by the keys of *requests*. Only a deletion ends that.
        self.reassigned = defaultdict(dict)
        #: The items that each task received, by task name and index.
        self.executed = defaultdict(dict)
        #: Everyone who has ever answered each HITL task, and those for whom they did.
        self.respondents = defaultdict(set)
        #: The ``once()`` calls that have returned since the last clear, by the keys of *requests*.
        self.effects = defaultdict(set)
        #: The indexes of each task that users have deleted.
        self.deleted = defaultdict(set)
        self.iteration = 1
        #: Whether an Op has marked a request as successful, which leaves a gap in its output.
        self.has_gap = False
        #: Whether a user changed states in a way that can legitimately keep approved tasks from running.
        self.disturbed = False
        self.conditions = ConditionModel(self)

    def indexes(self, node):
        """Return the indexes that a HITL task or a summary must have."""
        if node.group == "revise":
            return [self.iteration]
        return [0, 1, 2] if node.mapping else [-1]

    def outcomes(self, name, index):
        """Return the possible outcomes of a finished decision, or ``{None}``."""
        if (name, index) in self.verdicts:
            return self.verdicts[name, index]
        request = self.requests.get((name, index))
        return request.outcomes if request and request.finished else {None}

    def set_state(self, node, index, state, *, by_op):
        """Discard the decision of an instance that was cleared, marked or deleted."""
        self.conditions.set_state(node, index, state)
        before = self.outcomes(node.name, index)
        request = self.requests.pop((node.name, index), None)
        is_dismissed = request is not None and before == {None} and state == "skipped"
        self.verdicts.pop((node.name, index), None)
        self.effects.pop((node.name, index), None)
        if state == "deleted":
            self.deleted[node.name].add(index)
            self.reassigned.pop((node.name, index), None)
        if state == "success" and by_op:
            self.has_gap = True
            for one in self.indexes(node) if index == -1 else [index]:
                self.verdicts[node.name, one] = {"marked"}
        elif state in ("failed", "skipped", "upstream_failed"):
            if before & {"yes", "overruled"}:
                self.verdicts[node.name, index] = {"overruled"}
            elif node.kind in APPROVALS and (before <= {"no", "veto"} or is_dismissed):
                self.verdicts[node.name, index] = {"veto"}

    def summarize(self, node, states, counts):
        """Check the *counts* of a summary that has run, and record its decision.

        :param states: the states of the task instances, by task name and index.
        """
        found, total = [], 0
        for name in node.arguments.get("of", node.parents):
            indexes = [index for task, index in states if task == name]
            found += [self.outcomes(name, index) for index in indexes]
            total += len(indexes) or max(len(self.deleted[name]), 1)
        details = f"{counts}, but {total} approvals are {found}"
        require(counts, "summary has no result", details)
        require(counts["total"] >= total, "summary omits a missing approval", details)
        require(counts["total"] == total, "summary counts too many approvals", details)
        given = sum(bool(one & {"yes", "overruled"}) for one in found)
        require(counts["approved"] <= given, "summary counts an answer from before a clear", details)
        standing = sum("yes" in one for one in found)
        require(counts["approved"] <= standing, "summary counts an overruled approval", details)
        require(counts["approved"] >= found.count({"yes"}), "summary omits an approval", details)
        require(counts["rejected"] >= found.count({"no"}), "summary omits a rejection", details)
        needed = {"all": total, "majority": total // 2 + 1, "any": 1, 2: 2}[node.arguments["require"]]
        no = "no" if node.arguments["on_reject"] == "skip" else "failed"
        self.verdicts[node.name, -1] = {"yes" if counts["approved"] >= needed else no}

    def check_effects(self, node, index, journal, *, may_forget):
        """Check that a worker has not repeated a ``once()`` call that returned since the last clear."""
        repeated = journal.effects & self.effects[node.name, index]
        require(not repeated or may_forget, "side effect repeated", f"{node.name}[{index}] ran {repeated}")
        self.effects[node.name, index] |= journal.stored_effects

    # -- a task runs only with its approval, and with the value that was shown

    def check_start(self, node, index, item=None, result=None):
        """Check a task that has started with these arguments."""
        item = item or (result.get("item") if isinstance(result, dict) else None)
        if node.mapping in ("reversed", "filtered") and item not in (self.items or ()):
            item = None  # An outdated list from a task that is not upstream of the approval is a known limit.
        for name in self.plan.ancestors(node.name):
            decider = self.plan.nodes[name]
            if not decider.asks and decider.kind != "summary":
                continue
            own = self._own_index(decider, node, index, item)
            found = {one: self.outcomes(name, one) for one in self.indexes(decider)}
            details = f"{node.name}[{index}] started with {item}, but {name} is {found}"
            require(not self._is_vetoed(decider, node, own), "ran although rejected", details)
            if node.mapping == "result" and not self.has_gap:
                is_rejected = (result or {}).get("chosen_options") == ["Reject"]
                require(not is_rejected, "ran although rejected", f"{node.name}[{index}] received {result}")
            if node.kind != "teardown" and self._depends_on(decider, node):
                require(self._is_reachable(decider, node, own), "ran without approval", details)
                self._check_value(decider, node, own, item, result)
        if not node.mapping and not node.group and node.kind != "teardown":
            details = f"none of the parents of {node.name} counts"
            require(self._has_needed_parents(node), "ran without approval", details)

    def _has_needed_parents(self, node):
        """Return whether the trigger rules let a task run. A join may depend on no single approval."""
        if node.kind == "teardown" or node.rule not in ("all_success", *NEEDS_ONE):
            return True
        parents = [self.plan.nodes[name] for name in node.parents]
        counting = [
            self._has_needed_parents(parent)
            and (not parent.asks or parent.mapping or self._is_reachable_directly(parent, node))
            for parent in parents
        ]
        return all(counting) if node.rule == "all_success" else any(counting)

    def _is_reachable_directly(self, decider, child):
        (index,) = self.indexes(decider)
        outcomes = self.outcomes(decider.name, index) & {"yes", "no", "marked"}
        return any(self._follows(decider, child, outcome) for outcome in outcomes)

    def _own_index(self, decider, node, index, item):
        """Return the index of the one decision that applies to a task, or ``None`` if all apply."""
        if decider.group == node.group == "revise" or decider.mapping == node.mapping == "group":
            return index
        if not decider.mapping or not node.mapping:
            return None
        shown = {key[1] for key, one in self.requests.items() if key[0] == decider.name and one.item == item}
        if shown:
            return min(shown)
        return self.items.index(item) if item in (self.items or ()) else "unknown"

    def _follows(self, decider, child, outcome):
        """Return whether a decision lets a direct downstream task run."""
        if outcome == "marked" or child.kind in ("teardown", "summary"):
            return True
        if decider.kind in BRANCHES or decider.arguments.get("on_reject", "").startswith("branch:"):
            return outcome == ("no" if child.name == "archive" else "yes")
        return outcome == "yes" or decider.kind not in (*APPROVALS, "summary")

    def _excludes(self, decider, child, own):
        """Return whether finished decisions certainly skip a direct downstream task."""

        def is_against(index):
            found = {"no" if one == "veto" else one for one in self.outcomes(decider.name, index)}
            return all(one in ("yes", "no") and not self._follows(decider, child, one) for one in found)

        if own is not None:
            return is_against(own)
        indexes = self.indexes(decider)
        policy = decider.arguments.get("reject_policy", "any")
        needed = {"any": 1, "majority": len(indexes) // 2 + 1, "all": len(indexes)}[policy]
        return sum(map(is_against, indexes)) >= needed

    def _is_vetoed(self, decider, node, own):
        is_summarized = "summary" in {node.name, *self.plan.ancestors(node.name)}
        everywhere = decider.arguments.get("ignore_downstream_trigger_rules") and not is_summarized
        return (everywhere or decider.name in node.parents) and self._excludes(decider, node, own)

    def _depends_on(self, decider, node):
        return not self._can_run(node, decider, lambda child: False)

    def _is_reachable(self, decider, node, own):
        indexes = self.indexes(decider) if own is None else [] if own == "unknown" else [own]
        decided = [self.outcomes(decider.name, index) & {"yes", "no", "marked"} for index in indexes]

        def is_open(child):
            if decided and not (any if child.rule in NEEDS_ONE else all)(decided):
                return False
            if own is None and child.mapping == "result" and decider.kind == "task.approval":
                return True  # It has no instance for a rejected item.
            if own is None and child.mapping and decider.mapping and child.rule in NEEDS_ONE:
                return not all(self._excludes(decider, child, index) for index in indexes)
            # A task that all indexes share needs every instance of a mapped task before it.
            each = self.indexes(decider) if own is None and child.mapping and decider.mapping else [own]
            return not any(self._excludes(decider, child, index) for index in each)

        return self._can_run(node, decider, is_open)

    def _can_run(self, node, decider, is_open):
        """Return whether the trigger rules let a task run, if only *decider* can hold it back."""
        parents = [
            is_open(node) if name == decider.name else self._can_run(self.plan.nodes[name], decider, is_open)
            for name in node.parents
            if node.kind != "teardown" or self.plan.nodes[name].kind == "setup"
        ]
        if node.kind == "teardown":
            return any(parents)
        return all(parents) if node.rule == "all_success" else node.rule not in NEEDS_ONE or any(parents)

    def _check_value(self, decider, node, own, item, result):
        if decider.kind == "summary":
            return
        indexes = self.indexes(decider) if own in (None, "unknown") else [own]
        if any("marked" in self.outcomes(decider.name, index) for index in indexes):
            return
        if item is not None and decider.kind in APPROVALS and node.name != "archive":
            shown = self.approved[decider.name]
            details = f"{node.name} received {item}, but {decider.name} approved {sorted(shown)}"
            require(
                set(item if isinstance(item, list) else [item]) <= shown, "ran with another value", details
            )
        if node.result == decider.name and node.mapping != "result":
            require(result is not None, "result is missing", f"{node.name} received no result")
        if node.result == decider.name and result is not None:
            quantity = result.get("params_input", result).get("quantity")
            requests = [
                self.requests[key] for index in indexes if (key := (decider.name, index)) in self.requests
            ]
            shown = {(one.item, state.quantity) for one in requests for state in one.states}
            matches = any(count == quantity and result.get("item", name) == name for name, count in shown)
            require(matches, "ran with another value", f"{node.name} received {result}, expected {shown}")

    # -- if nobody interferes, every approved task runs

    def check_finished(self, states, note):
        """Check a run in which nothing is pending.

        :param states: the states of the task instances, by task name and index.
        :param note: the run's note.
        """
        if self.disturbed or any(len(found) > 1 for found in self._all_outcomes()):
            return
        expected = {}
        for node in self.plan.nodes.values():
            if node.is_left_out or not expected.keys() >= set(node.parents):
                continue  # Airflow may wait for the missing task until it fails the run.
            expected[node.name] = self._expected(node, expected)
            actual = {index: state for (name, index), state in states.items() if name == node.name}
            details = f"{node.name} is {actual}, expected {expected[node.name]}"
            if node.mapping in (*UNMATCHED, "result"):
                self._check_items(node, expected, actual, note)
            elif node.kind != "loop_gate":
                due = [index for index, state in expected[node.name].items() if state == "success"]
                require(
                    all(actual.get(index) == "success" for index in due), "approved task did not run", details
                )
            require(None not in expected[node.name].values(), "request did not open", details)

    def _all_outcomes(self):
        return [self.outcomes(*key) for key in (*self.requests, *self.verdicts)]

    def _expected(self, node, expected):
        """Return the final state of each instance of a task."""
        found = {}
        for index in self.indexes(node):
            parents = [self.plan.nodes[name] for name in node.parents]
            states = {
                state
                for parent in parents
                for one, state in expected[parent.name].items()
                if one == index or not parent.mapping == node.mapping == "group"
            }
            deciders = [self.plan.nodes[name] for name in self.plan.ancestors(node.name)]
            if self.conditions.is_skipped(node, index) or any(
                self._is_vetoed(one, node, index if one.mapping and node.mapping else None)
                for one in deciders
                if one.asks or one.kind == "summary"
            ):
                found[index] = "skipped"
            elif not _RUNS[node.rule](states):
                found[index] = "failed" if "failed" in states else "skipped"
            elif node.mapping not in (None, "group") and node.rule in NEEDS_ONE:
                # With one_success, it starts as soon as its items are listed, and the start check fails it.
                is_due = expected[node.parents[0]][index] == "success" and node.rule != "one_success"
                found[index] = "success" if is_due else "absent" if node.mapping == "result" else "skipped"
            elif node.asks or node.kind == "summary":
                (outcome,) = self.outcomes(node.name, index)
                found[index] = "success" if outcome in ("yes", "no") else outcome
            elif node.kind == "loop_gate":
                found[index] = "success" if self.outcomes(node.parents[0], index) == {"yes"} else "failed"
            else:
                found[index] = "success"
        if node.mapping == "result" and self.plan.nodes[node.result].kind == "task.approval":
            # A rejected item has no result, so no task is created for it.
            kept = {
                index: state for index, state in found.items() if self.outcomes(node.result, index) != {"no"}
            }
            found = kept or found
        return {index: state for index, state in found.items() if state != "absent"} or {0: "skipped"}

    def _check_items(self, node, expected, actual, note):
        """Check a task whose indexes differ from those of the approval before it."""
        due = [self.items[index] for index, state in expected[node.name].items() if state == "success"]
        ran = [self.executed[node.name].get(index) for index, state in actual.items() if state == "success"]
        details = f"{node.name} is {actual} and ran with {ran}, expected {due}"
        if node.mapping == "result":
            approval = self.plan.nodes[node.result]
            is_doubtful = node.rule != "all_success" and approval.kind == "ApprovalOperator" and not ran
            is_doubtful &= any(self.outcomes(approval.name, index) & {"no", "failed"} for index in range(3))
            require(len(ran) == len(due) or is_doubtful, "approved task did not run", details)
        elif missing := set(due) - set(ran) - set(self.items[:1] if node.mapping == "filtered" else ()):
            require(len(due) < len(self.items), "approved task did not run", details)
            # If an approval has failed or timed out, only the task's own note gives the reason.
            is_reported = node.name in (note or "") or {"no"} not in self._all_outcomes()
            require(is_reported, "doubtful items not reported", f"{missing} in the note {note!r}")
