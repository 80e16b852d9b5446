"""Which downstream tasks have the map indexes of a mapped approval."""

from __future__ import annotations

import pytest
from airflow.sdk import task
from tests.unit.hitl.guards.dags import ONE, ask, ask_each, each, group, parsed, review_each, step

from airflow_handoff._request.downstream.expansion import build_index_matcher
from airflow_handoff._schema.formats import FormatTooNew
from airflow_handoff.hitl.guards.routing import ItemMatches, Routing
from airflow_handoff.operators.hitl import ApprovalOperator

REGIONS, APPS = ["eu", "us"], ["web", "db"]
UNMATCHED = None


def pay(rule="all_success", **lists):
    return each("pay", rule, **lists)


def kwargs_of(*items):
    return task(task_id="pay")(lambda **_: None).expand_kwargs(list(items))


#: The tasks that must have as many instances as ``ask`` for ``pay`` to match. ``xs`` and ``ys`` are XComs.
MATCHES = {
    "same XCom": (lambda xs, ys: ask_each(xs) >> pay(x=xs), set()),
    "other XCom": (lambda xs, ys: ask_each(xs) >> pay(x=ys), UNMATCHED),
    "map": (lambda xs, ys: ask_each(xs.map(str)) >> pay(x=xs), set()),
    "zip": (lambda xs, ys: ask_each(xs.zip(ys)) >> pay(x=ys), set()),
    "concat": (lambda xs, ys: ask_each(xs.concat(ys)) >> pay(x=xs.concat(ys)), set()),
    "swapped concat": (lambda xs, ys: ask_each(xs.concat(ys)) >> pay(x=ys.concat(xs)), UNMATCHED),
    "described literals": (lambda *_: ask_each(["Europe?", "America?"]) >> pay(x=REGIONS), set()),
    "moved literals": (lambda *_: ask_each(REGIONS) >> pay(x=REGIONS[::-1]), UNMATCHED),
    "longer literals": (lambda *_: ask_each(REGIONS) >> pay(x=[*REGIONS, "asia"]), UNMATCHED),
    "constant argument": (lambda xs, ys: ask_each(xs) >> pay(mode=["live"], x=xs), set()),
    "product": (lambda xs, ys: ask_each(xs, body=ys) >> pay(z=xs, a=ys), {"pay"}),
    "swapped product": (lambda xs, ys: ask_each(xs, body=ys) >> pay(a=ys, z=xs), UNMATCHED),
    "literal product": (lambda *_: ask_each(REGIONS, body=APPS) >> pay(region=REGIONS, app=APPS), {"pay"}),
    "swapped literal product": (
        lambda *_: ask_each(REGIONS, body=APPS) >> pay(app=APPS, region=REGIONS),
        UNMATCHED,
    ),
    "product with one described list": (
        lambda *_: ask_each(["Europe?", "America?"], body=APPS) >> pay(region=REGIONS, app=APPS),
        {"pay"},
    ),
    "moved arguments with other names": (
        lambda *_: (
            ApprovalOperator.partial(task_id="ask").expand_kwargs(
                [{"subject": "eu", "body": "web"}, {"subject": "us", "body": "db"}]
            )
            >> kwargs_of({"app": "db", "region": "us"}, {"app": "web", "region": "eu"})
        ),
        UNMATCHED,
    ),
    "subjects from a mapped task": (
        lambda xs, ys: ask_each(each("subjects", x=xs)) >> pay(x=xs),
        {"subjects", "pay"},
    ),
    "subjects with expected gaps": (
        lambda xs, ys: (
            ApprovalOperator.partial(task_id="ask", trigger_rule=ONE).expand(subject=each("subjects", x=xs))
            >> pay(x=xs)
        ),
        UNMATCHED,
    ),
    "values from a mapped task": (lambda xs, ys: ask_each(xs) >> pay(x=each("load", x=xs)), {"load", "pay"}),
    "answers": (lambda xs, ys: pay(x=ask_each(xs).output), {"pay"}),
    "answers with expected gaps": (lambda xs, ys: pay(ONE, x=ask_each(xs).output), UNMATCHED),
    "answers zipped with the input": (lambda xs, ys: pay(x=ask_each(xs).output.zip(xs)), set()),
    "results zipped with the input": (lambda xs, ys: pay(x=review_each(xs).zip(xs)), UNMATCHED),
    "later results zipped with the input": (
        lambda xs, ys: pay(ONE, x=(ask_each(xs) >> each("load", x=xs)).zip(xs)),
        UNMATCHED,
    ),
    "group downstream": (lambda xs, ys: ask_each(xs) >> group("g", xs, lambda: step("pay")), set()),
    "group upstream": (lambda xs, ys: group("g", xs, ask) >> pay(x=xs), set()),
}


@pytest.mark.parametrize("shape", MATCHES)
def test_items_are_matched_or_the_author_is_warned(shape):
    build, expected = MATCHES[shape]
    dag, warnings = parsed(lambda: build(step("xs"), step("ys")))
    assert build_index_matcher(dag.get_task("ask")).match_items().same.get("pay") == expected
    assert ["The items of pay cannot be matched" in one for one in warnings] == [True] * (
        expected is UNMATCHED
    )


#: The excluded tasks that have no instance for a rejected item.
ABSENT = {
    "results": (lambda xs: pay(x=review_each(xs)), {"pay"}),
    "results in a product": (lambda xs: pay(x=review_each(xs), region=REGIONS), {"pay"}),
    "results of results": (lambda xs: pay(x=each("load", x=review_each(xs))), {"load", "pay"}),
    "results of a skipped task": (lambda xs: pay(x=review_each(xs) >> each("load", x=xs)), {"pay"}),
    "results and the input again": (lambda xs: pay(x=review_each(xs).concat(xs)), set()),
    "results zipped with the input": (lambda xs: pay(x=review_each(xs).zip(xs)), set()),
    "input": (lambda xs: review_each(xs) >> pay(x=xs), set()),
}


@pytest.mark.parametrize("shape", ABSENT)
def test_tasks_over_results_have_no_instance_for_a_rejected_item(shape):
    build, expected = ABSENT[shape]
    matcher = build_index_matcher(parsed(lambda: build(step("xs")))[0].get_task("ask"))
    assert matcher.find_absent_tasks(matcher.downstream, has_result=False) == expected


def test_later_task_skips_all_items_only_if_it_uses_the_same_lists():
    def build():
        load = ask_each(REGIONS) >> each("load", x=REGIONS)
        load >> [pay(ONE, x=REGIONS[::-1]), each("notify", ONE, team=["a", "b", "c"])]

    skips_all, runs_all = parsed(build)[1]
    assert skips_all.startswith("Dag 'guards': The items of pay cannot")
    assert runs_all.startswith("Dag 'guards': A rejection fails 'ask', because notify would also run")


def test_records_of_an_edited_dag_match_only_what_both_match():
    before = ItemMatches({"pay": frozenset(), "book": frozenset()}, frozenset({"mail"}))
    after = ItemMatches({"pay": frozenset({"load"})}, related=frozenset({"book"}))
    merged = ItemMatches.parse(before.serialize()).merge_with(ItemMatches.parse(after.serialize()))
    assert merged == after
    assert [set(merged.confirm_counts({"load": count}, 3).same) for count in (3, 2)] == [{"pay"}, set()]


@pytest.mark.parametrize(
    "record", [ItemMatches(), Routing(frozenset(), absent=frozenset({"pay"}))], ids=["items", "routing"]
)
def test_record_of_a_later_release_is_refused(record):
    stored = record.serialize()
    with pytest.raises(FormatTooNew):
        record.parse({**stored, "version": stored["version"] + 1})
