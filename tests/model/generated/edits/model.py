"""What the current Dag does with the decisions so far, if it runs from the start."""

from __future__ import annotations

from tests.model.generated.plans import ACCEPTS_SKIPS, NEEDS_ONE

#: The verdict of a request that is waiting, or that Airflow has skipped or not yet opened.
OPEN = object()


def find_stopped_tasks(nodes, verdicts, *, branches=True, starting=None):
    """Return the tasks that do not run.

    :param verdicts: the option that was chosen in each request, or ``OPEN``. The others stop nothing.
    :param branches: whether plain branches and short circuits stop tasks.
    :param starting: the task that is about to start. Those before it may have run earlier than a decision.
    """
    stopped = set()
    by_people = (
        find_stopped_tasks(nodes, verdicts, branches=False, starting=starting) if branches else stopped
    )
    for name in sorted(nodes, key=lambda name: len(_find_upstream(nodes, name))):
        node = nodes[name]
        if _is_stopped_by_rule(node, by_people if _starts_before_choice(node) else stopped):
            stopped.add(name)
        is_reached = name not in stopped
        children = {child.name for child in nodes.values() if name in child.parents}
        verdict = verdicts.get(name)
        if verdict is OPEN:
            stopped.add(name)
            if is_reached and node.kind == "approval" and starting in children:
                has_other_gate = any(verdicts.get(one) == "Approve" for one in nodes[starting].parents)
                stopped |= (
                    {starting} if nodes[starting].rule in ACCEPTS_SKIPS and not has_other_gate else set()
                )
        elif verdict is not None or (branches and is_reached):
            excluded = _find_excluded(nodes, node, children, verdict)
            stopped |= {one for one in excluded if one == starting or not _may_have_run(nodes[one])}
    return stopped


def _starts_before_choice(node):
    """The task that lists the items of a group is a parent too, and its success satisfies this rule."""
    return node.rule == "one_success" and bool(node.group)


def _may_have_run(node):
    return node.rule == "one_success" and len(node.parents) > 1 and not node.asks


def _is_stopped_by_rule(node, stopped):
    if node.rule == "all_success":
        return not stopped.isdisjoint(node.parents)
    return node.rule in NEEDS_ONE and bool(node.parents) and stopped.issuperset(node.parents)


def _find_excluded(nodes, node, children, verdict):
    if node.kind == "gate" and not node.arguments["result"]:
        return {name for name in nodes if node.name in _find_upstream(nodes, name)}
    if node.kind == "choice" or (node.kind == "branch" and verdict):
        target = node.targets[verdict] if verdict else node.arguments["result"]
        return {name for name in children if target not in {name, *_find_upstream(nodes, name)}}
    return children if verdict == "Reject" else set()


def _find_upstream(nodes, name):
    parents = nodes[name].parents
    return set(parents).union(*(_find_upstream(nodes, parent) for parent in parents))
