"""Compose Dags from building blocks.

A *lane* leads from ``source`` through one request. Several lanes meet in a summary, a branch or a join::

    source -> [conversion or earlier approval] -> request -> [work] -> summary, branch or join -> payment
"""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from tests.model.generated.plans import (
    ALIGNED,
    APPROVALS,
    BRANCHES,
    CALLBACK,
    FORMS,
    TRIGGER_RULES,
    Node,
)

_LANE_NAMES = ("legal", "finance", "audit")


class Lane(NamedTuple):
    """The tasks of a lane in topological order, and the one that asks."""

    nodes: list[Node]
    request: Node

    @property
    def end(self):
        """The name of the last task."""
        return self.nodes[-1].name


def build_work(name, *parents, **fields):
    """Return a task that reports what it receives."""
    return Node(name, "work", parents, **{"reads": True} | fields)


def build_alternatives(branch):
    """Yield the two branches after a task, and their join."""
    yield build_work("prepare", branch, result=branch)
    yield build_work("pay", "prepare")
    yield build_work("archive", branch, reads=False)
    yield build_work("rejoin", "pay", "archive", rule="none_failed_min_one_success", reads=False)


def _build_request(make, name, operators, mapping):
    """Return a request, preceded by the task that it quotes or must be distinct from, if any."""
    before = None if mapping else make.draw((None, None, "conversion", "approval"), operators)
    if before == "conversion" and operators == APPROVALS:
        conversion = build_work(f"convert_{name}", "source")
        request = make.ask(name, operators, (conversion.name,))
        return [conversion, replace(request, quotes=conversion.name)]
    if before:
        review = make.ask(f"review_{name}", APPROVALS)
        after = make.draw((review.name, review.name, None))
        return [review, make.ask(name, operators, (review.name,), after=after)]
    return [make.ask(name, operators, mapping=mapping)]


def _build_lane(make, name, operators, *, mapping=None, is_direct=False):
    nodes = _build_request(make, name, operators, mapping)
    request = nodes[-1]
    if not is_direct and mapping:
        nodes.append(build_work(f"prepare_{name}", name, mapping=mapping))
    elif not is_direct:
        nodes.append(build_work(f"prepare_{name}", name, result=name))
    return Lane(nodes, request)


def _build_lanes(make, counts):
    """Return lanes with approvals, which may be mapped, indirect or left out of the run."""
    count = min(make.draw(counts), make.max_lanes)
    lanes = []
    for name in _LANE_NAMES[:count]:
        mapping = make.draw(ALIGNED) if make.draw((True, False), "mapped lane") else None
        is_direct = make.draw((True, True, False), "direct lane")
        lanes.append(_build_lane(make, name, APPROVALS, mapping=mapping, is_direct=is_direct))
    if count > 1 and make.draw((True, False, False, False), "left out"):
        nodes = make.random.choice(lanes).nodes
        position = make.random.randrange(len(nodes))
        nodes[position] = replace(nodes[position], is_left_out=True)
    return lanes


def _compose_chain(make):
    operators = make.draw((APPROVALS, FORMS, FORMS, FORMS, (CALLBACK,)))
    lane = _build_lane(make, "ask", operators)
    yield from lane.nodes
    if make.draw((True, False), "empty"):
        yield Node("between", "empty", (lane.end,))
        yield build_work("pay", "between")
    else:
        yield build_work("pay", lane.end)


def _compose_summary(make):
    lanes = _build_lanes(make, (1, 2, 2, 3))
    for lane in lanes:
        yield from lane.nodes
    arguments = {
        "require": make.draw(("all", "all", "majority", "any", 2)),
        "on_reject": make.draw(("skip", "fail")),
    }
    if any(lane.end != lane.request.name for lane in lanes):
        arguments["of"] = [lane.request.name for lane in lanes]
    yield Node("summary", "summary", tuple(lane.end for lane in lanes), "all_done", arguments=arguments)
    yield build_work("prepare", "summary", reads=False)
    yield build_work("pay", "prepare", reads=False)


def _compose_branch(make):
    lanes = _build_lanes(make, (0, 1, 1, 2))
    for lane in lanes:
        yield from lane.nodes
    parents = tuple(lane.end for lane in lanes) or ("source",)
    after = next((lane.request.name for lane in lanes if not lane.request.mapping), None)
    yield make.ask("ask", BRANCHES, parents, after=after)
    yield from build_alternatives("ask")


def _compose_join(make):
    lanes = _build_lanes(make, (2, 2, 3))
    for lane in lanes:
        yield from lane.nodes
    rule = make.draw(("all_success", *TRIGGER_RULES[:5]), "join")
    yield build_work("join", *(lane.end for lane in lanes), rule=rule, reads=False)
    yield build_work("pay", "join", reads=False)


#: Named after the block in which the lanes meet.
COMPOSED = {
    "chain": _compose_chain,
    "summary": _compose_summary,
    "branch": _compose_branch,
    "join": _compose_join,
}
