"""Whether ``pay`` may start, given a Dag and the decisions in it. The states of other tasks do not matter."""

from __future__ import annotations

import pytest
from tests.unit.hitl.guards.dags import ONE, ask, ask_each, each, group, parsed, review_each, step

from airflow_handoff._request.downstream.expansion import build_index_matcher
from airflow_handoff._supervisor.serialization import dump_dag
from airflow_handoff.findings import ignore_findings
from airflow_handoff.hitl.guards import graph
from airflow_handoff.hitl.guards.decisions import MARKED, NOT_ASKED, UNRECORDED, Evidence, InstanceDecision
from airflow_handoff.hitl.guards.routing import ItemMatches, Routing
from airflow_handoff.hitl.guards.start_check import StartCheck
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator

#: Each letter is one instance. ``n`` is a rejection, and ``c`` one that excludes nothing.
STATES = {"y": "success", "n": "success", "c": "success", "?": "deferred", "f": "failed", "s": "skipped"}
STATES |= {"-": NOT_ASKED, "m": MARKED, "u": UNRECORDED}
ABC = [*"ABC"]


def evidence_of(task, letters, counts):
    """Return what the task would have recorded."""
    matcher, arguments = build_index_matcher(task), getattr(task, "partial_kwargs", None) or vars(task)
    all_levels = arguments.get("ignore_downstream_trigger_rules", False)
    targets = [
        task.dag.get_task(name) for name in (matcher.downstream if all_levels else task.downstream_task_ids)
    ]
    names = frozenset(one.task_id for one in targets if not one.is_teardown and one.task_id != "summary")
    absent = matcher.find_absent_tasks(names, has_result=not matcher.withholds)
    routings = {
        "n": Routing(names, None, all_levels, arguments.get("reject_policy", "any"), absent),
        "c": Routing(frozenset()),
    }
    first = 0 if matcher.decider.axes else -1
    decisions = {n: InstanceDecision(STATES[one], routings.get(one)) for n, one in enumerate(letters, first)}
    items = matcher.match_items() if matcher.decider.axes and letters.strip("?") else ItemMatches()
    counts = dict.fromkeys(task.dag.task_ids, len(letters)) | counts
    return Evidence(decisions, items.confirm_counts(counts, len(letters)))


def starts(build, decisions, instances, counts):
    """Return ``y`` for each instance of ``pay`` that starts, ``s`` for a skip and ``f`` for a failure."""
    dag = parsed(build)[0]
    found = graph.read_graph(dump_dag(dag))
    check = StartCheck(found, "pay")
    decisions = {"ask": decisions} if isinstance(decisions, str) else decisions
    evidence = {name: evidence_of(dag.get_task(name), one, counts) for name, one in decisions.items()}
    result = ""
    for index in range(instances) if found.nodes["pay"].is_mapped else [-1]:
        denial = check.evaluate(evidence, index)
        # The server reads only one index if the check allows it, which must not change the result.
        narrowed = {
            name: one._replace(decisions={n: it for n, it in one.decisions.items() if n == index})
            if check.needs_only_own_index(found.nodes[name], one.items)
            else one
            for name, one in evidence.items()
        }
        assert check.evaluate(narrowed, index) == denial
        result += denial.state[0] if denial else "y"
    return result


def with_teardown():
    create = step("create")
    ask() >> create >> step("work") >> step("drop").as_teardown(setups=create) >> step("pay")


def with_indirect_setup(*, is_torn_down):
    create = step("create")
    work = ask() >> create >> step("work") >> step("wait", "all_done")
    drop, pay = step("drop").as_teardown(setups=create), step("pay", "all_done")
    work >> (drop if is_torn_down else pay) >> (pay if is_torn_down else drop)


def worked_example():
    items = step("items")
    ask_each(each("subjects", x=items)) >> each("load", "none_failed", x=items) >> each("pay", ONE, x=items)


def over_input(*rules):
    items = step("items")
    last = ask_each(items)
    for name, rule in zip(("load", "pay")[-len(rules) :], rules, strict=True):
        last >>= each(name, rule, x=items)


def shared(policy, rule="all_success"):
    ApprovalOperator.partial(task_id="ask", reject_policy=policy).expand(subject=ABC) >> step("pay", rule)


def summarized():
    ask_each(ABC) >> ApprovalSummaryOperator(task_id="summary") >> step("pay")


def deputy(first, later):
    [ask(), ask("deputy")] >> step(first, "one_success") >> step(later)


#: A Dag, and for some decisions what happens to the instances of ``pay``.
CASES = {
    "chain": (
        lambda: ask() >> step("prepare") >> step("pay"),
        [("y", "y"), ("n", "s"), ("c", "y"), ("?", "f"), ("f", "f"), ("s", "s"), ("u", "f"), ("", "f")],
    ),
    "direct task that needs no success": (lambda: ask() >> step("pay", "all_done"), [("n", "s"), ("f", "y")]),
    "later task that needs no success": (lambda: ask() >> step("a") >> step("pay", "all_done"), [("n", "y")]),
    "all levels": (
        lambda: ask(ignore_downstream_trigger_rules=True) >> step("a") >> step("pay", "all_done"),
        [("n", "s"), ("y", "y")],
    ),
    "exclusion passes through a task that waits": (
        lambda: ask() >> step("prepare", "none_failed") >> step("pay"),
        [("n", "s")],
    ),
    "task that may have run first": (lambda: ask() >> step("log", "always") >> step("pay"), [("n", "y")]),
    "way around the approval": (
        lambda: [ask(), step("direct")] >> step("pay", ONE),
        [("-", "y"), ("n", "s")],
    ),
    "after either approval": (
        lambda: deputy("prepare", "pay"),
        [
            ({"ask": "y", "deputy": "n"}, "y"),
            ({"ask": "y", "deputy": "?"}, "y"),
            ({"ask": "n", "deputy": "n"}, "s"),
            ({"ask": "?", "deputy": "n"}, "f"),
        ],
    ),
    "join of two approvals": (
        lambda: [ask() >> step("a"), ask("deputy") >> step("b")] >> step("pay", "one_success"),
        [({"ask": "?", "deputy": "?"}, "f"), ({"ask": "y", "deputy": "?"}, "y")],
    ),
    "other input, after a failure": (
        lambda: ask_each(ABC) >> each("pay", "all_done_min_one_success", x=step("regions")),
        [("yfy", "ff")],
    ),
    "either approval": (lambda: deputy("pay", "book"), [({"ask": "y", "deputy": "n"}, "s")]),
    "teardown": (lambda: ask() >> step("pay").as_teardown(), [("?", "y"), ("n", "y")]),
    "after a teardown": (with_teardown, [("?", "f"), ("n", "s"), ("y", "y")]),
    "after a teardown without a setup": (
        lambda: ask() >> step("a").as_teardown() >> step("pay"),
        [("n", "y")],
    ),
    "indirect setup": (lambda: with_indirect_setup(is_torn_down=False), [("?", "f"), ("n", "s"), ("y", "y")]),
    "setup that is torn down": (lambda: with_indirect_setup(is_torn_down=True), [("n", "y")]),
    "same input": (lambda: over_input("all_success"), [("yny", "ysy"), ("y?f", "yff"), ("???", "fff")]),
    "same input, one success": (lambda: over_input(ONE), [("ysy", "ysy"), ("y-y", "ysy"), ("???", "fff")]),
    "second step": (lambda: over_input("all_success", ONE), [("yny", "ysy")]),
    "worked example": (worked_example, [("yny", "ysy"), ("yyy", "yyy")]),
    "other input": (
        lambda: ask_each(ABC) >> each("pay", ONE, x=step("regions")),
        [("yyy", "yy"), ("yny", "ss"), ("ysy", "ss"), ("y-y", "yy"), ("---", "ss"), ("y-?", "ff")],
    ),
    "second step in another order": (
        lambda: ask_each(ABC) >> each("load", x=ABC) >> each("pay", ONE, x=ABC[::-1]),
        [("yny", "sss"), ("yyy", "yyy")],
    ),
    "second step over other lists": (
        lambda: ask_each(ABC) >> each("load", x=ABC) >> each("pay", ONE, team=[1, 2]),
        [("yny", "yy"), ("nnn", "ss")],
    ),
    "after all items": (
        lambda: ask_each(ABC) >> each("load", x=ABC) >> step("pay"),
        [("yny", "s"), ("yyy", "y")],
    ),
    "after any item": (
        lambda: ask_each(ABC) >> each("load", x=ABC) >> step("pay", ONE),
        [("yny", "y"), ("nnn", "s")],
    ),
    "shared task between": (lambda: ask_each(ABC) >> step("a") >> each("pay", x=ABC), [("yny", "sss")]),
    "any": (lambda: shared("any"), [("yny", "s"), ("yy?", "f"), ("yyy", "y")]),
    "majority": (lambda: shared("majority"), [("yny", "y"), ("nny", "s")]),
    "all": (lambda: shared("all"), [("nny", "y"), ("nnn", "s")]),
    "group": (lambda: group("g", ABC, lambda: ask() >> step("a") >> step("pay")), [("yn?", "ysf")]),
    "summary": (
        summarized,
        [
            ({"ask": "yny", "summary": "y"}, "y"),
            ({"ask": "yny", "summary": "n"}, "s"),
            ({"ask": "yyy", "summary": "m"}, "f"),
            ({"ask": "y?y", "summary": "y"}, "f"),
        ],
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_start(name):
    build, rows = CASES[name]
    assert [(given, starts(build, given, len(expected), {})) for given, expected in rows] == rows


def test_nothing_matches_if_a_task_on_the_way_returned_nothing_for_an_item():
    assert starts(worked_example, "ny", 3, {"subjects": 3, "load": 3, "pay": 3}) == "sss"


@pytest.mark.parametrize(
    ("rule", "decisions", "expected"),
    [("all_success", "yny", "yy"), ("all_success", "yfy", "ff"), ("all_done_min_one_success", "yfy", "yy")],
)
def test_approved_results_run_although_their_indexes_have_moved(rule, decisions, expected):
    assert starts(lambda: each("pay", rule, x=review_each(ABC)), decisions, 2, {"pay": 2}) == expected


@pytest.mark.parametrize(("decisions", "expected"), [("nnn", "s"), ("n-n", "s"), ("nyn", "y"), ("yyy", "y")])
@pytest.mark.parametrize("is_intended", [False, True])
def test_join_over_the_input_needs_one_approved_item(decisions, expected, is_intended):
    def build():
        invoices = step("invoices")
        join = step("pay", ONE)
        [each("book", x=review_each(invoices)), invoices] >> join
        ignore_findings(join, *["runs-after-rejection"] * is_intended)

    assert starts(build, decisions, 1, {}) == ("y" if is_intended else expected)
