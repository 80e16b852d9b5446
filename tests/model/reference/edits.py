"""The edits that a Dag author deploys. Each returns the tasks, given them, one of them and a new one."""

from __future__ import annotations

from dataclasses import replace

from tests.model.reference.plans import BRANCHES

_RULES = ("all_success", "none_failed_min_one_success", "none_failed", "one_success", "all_done")


def add_input(nodes, node, new):
    """Give a task another parent, which has none itself."""
    return _substitute(nodes, node, [new, replace(node, parents=(*node.parents, new.name))])


def add_after(nodes, node, new):
    """Give a task another child."""
    return [*nodes, replace(new, parents=(node.name,), group=node.group)]


def insert_before(nodes, node, new):
    """Put a task between another one and its parents."""
    new = replace(new, parents=node.parents, rule=node.rule, group=node.group)
    edited = _substitute(nodes, node, [new, replace(node, parents=(new.name,), rule="all_success")])
    return _retarget(edited, node.name, new.name)


def insert_beside(nodes, node, new):
    """Put a task before another one that keeps its parents, as it does if it takes their results."""
    new = replace(new, parents=node.parents, rule=node.rule, group=node.group)
    edited = _substitute(nodes, node, [new, replace(node, parents=(*node.parents, new.name))])
    return _retarget(edited, node.name, new.name)


def rename(nodes, node, new):
    """Give a task another ID."""
    edited = _substitute(nodes, node, [replace(node, name=new.name, origin=node.identity)])
    return _retarget(_reconnect(edited, node.name, {new.name}), node.name, new.name)


def move_into_group(nodes, node, new):
    """Move a task into a task group, with the tasks that follow only it."""
    while node:
        name = f"{new.name}.{node.name.rpartition('.')[2]}"
        nodes = rename(nodes, node, replace(new, name=name))
        followers = (one for one in nodes if one.parents == (name,) and one.is_mapped == node.is_mapped)
        node = next((one for one in followers if one.kind != "teardown"), None)
    return nodes


def remove(nodes, node, _new):
    """Remove a task, and connect its parents with its children."""
    successor = next(one.name for one in nodes if node.name in one.parents)
    return _retarget(_reconnect(_substitute(nodes, node, []), node.name, node.parents), node.name, successor)


def change_trigger_rule(nodes, node, new):
    """Give a task another trigger rule."""
    rules = [rule for rule in _RULES if rule != node.rule]
    return _substitute(nodes, node, [replace(node, rule=rules[sum(new.name.encode()) % len(rules)])])


def change_question(nodes, node, new):
    """Change the text of a request."""
    return _substitute(nodes, node, [replace(node, arguments=node.arguments | {"body": f"See {new.name}."})])


def change_model(nodes, node, _new):
    """Add a field to the model of the result that is approved."""
    return _substitute(nodes, node, [replace(node, model="with_memo")])


EDITS = (
    *(add_input, add_after, insert_before, insert_beside, rename, move_into_group, remove),
    *(change_trigger_rule, change_question, change_model),
)


def list_edits(nodes, node):
    """Return the edits that leave a valid Dag."""
    is_inner = node.parents and any(node.name in one.parents for one in nodes)
    follows_setup = any(one.kind == "setup" and one.name in node.parents for one in nodes)
    applies = {
        add_input: not node.is_mapped,
        add_after: not node.expand and node.kind not in BRANCHES,
        insert_before: not node.expand,
        insert_beside: not node.expand,
        remove: is_inner and not node.expand and node.kind not in BRANCHES,
        # After a clear, a group within a mapped group can make Airflow 3.4 raise ReferenceError by itself.
        move_into_group: not node.group,
        change_trigger_rule: node.parents and not node.is_mapped and not follows_setup,
        change_question: node.asks and "body" not in node.expand and not node.model,
        change_model: node.model == "plain",
    }
    return [edit for edit in EDITS if applies.get(edit, True)]


def _substitute(nodes, node, replacements):
    return [new for one in nodes for new in (replacements if one is node else [one])]


def _reconnect(nodes, name, parents):
    return [
        replace(one, parents=tuple(sorted({*one.parents, *parents} - {name}))) if name in one.parents else one
        for one in nodes
    ]


def _retarget(nodes, name, new_name):
    """Let the branches that chose a task choose the new start of its path, as their author would."""

    def swap(target):
        return (
            tuple(map(swap, target)) if isinstance(target, tuple) else new_name if target == name else target
        )

    def retarget(node):
        if node.kind == "choice":
            return replace(node, arguments={"result": swap(node.arguments["result"])})
        if node.kind == "branch" and name in node.targets.values():
            mapping = {option: swap(target) for option, target in node.targets.items()}
            return replace(node, arguments=node.arguments | {"options_mapping": mapping})
        return node

    return list(map(retarget, nodes))
