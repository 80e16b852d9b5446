"""Each row of the table of differences on the migration page is true of both providers."""

from __future__ import annotations

import re
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, BaseOperator, Param
from dev.harness import SINCE_32, SUSPENDED, build_event, mock_supervisor
from tests.standard_provider import needs_current_standard_provider
from tests.unit.operators.standard_cases import Case, computing, observe, subclass

from airflow_handoff.operators import hitl as ours

ROOT = Path(__file__).parents[3]
NUMBER = {"params": {"n": Param(1, type="integer")}}
RAW = "{% raw %}{{ 1 }}{% endraw %}"


def broken(*args):
    """Stand in for a notifier or a check that raises."""
    raise ValueError("broken")


def state(seen):
    """Return the final state, or the phase that failed."""
    return seen.get("state") or f"no {next(iter(seen))}"


def values(seen):
    """Return the form values of the result."""
    return seen["result"]["params_input"]


def default(seen):
    """Return the default of the field ``n``."""
    return seen["fields"]["n"][0]


def options(seen):
    """Return the options of the request."""
    return seen["options"]


#: By the start of a row: a case, what to read from its observation, and that value for each provider.
ROWS = {
    "Form input is invalid": [
        (Case(NUMBER, values={"n": "x"}), state, "failed", SUSPENDED),
        (Case(NUMBER, {}, {"n": "x"}, "ApprovalOperator", "Reject"), state, "failed", "success"),
    ],
    "An answer omits": [
        (Case(NUMBER, values={}), values, {}, {"n": 1}),
        (Case({"params": {"n": 1, "m": 2}}, values={"n": 1}), state, "failed", "success"),
    ],
    "A field has no default": [
        (Case({"params": {"n": Param(type="integer")}}, values={"n": 1}), state, "no start", "success")
    ],
    "The run's `conf`": [
        (Case(NUMBER, conf={"n": 2}), default, 2, 1),
        (Case({"params": {"n": "{{ dag_run.conf['n'] }}"}}, conf={"n": "a"}), default, "a", "a"),
    ],
    "An option or a field's default": [
        (Case({"options": ["{{ 1 }}"]}), options, ["{{ 1 }}"], ["1"]),
        (Case({"params": {"n": "{{ 1 }}"}}), default, "{{ 1 }}", "1"),
        (Case({"options": [RAW]}), options, [RAW], ["{{ 1 }}"]),
    ],
    "An option is listed twice": [(Case({"options": ["a", "a"]}), options, ["a", "a"], ["a"])],
    "An option is empty": [
        (Case({"options": ["a", ""]}), state, "success", "no import"),
        (Case({"options": ["one", "x"]}, operator="HITLBranchOperator"), state, "success", "no import"),
        (Case({"response_timeout": timedelta(-1)}), state, "success", "no import"),
    ],
    "The body has more": [
        (Case({"body": "x" * 200_001}), state, "success", "no start"),
        (Case({"params": {"n": ""}}, values={"n": "x" * 70_000}), state, "success", SUSPENDED),
    ],
    "`default_args` has a key": [
        case
        for name in ("comment", "groups", "policy")
        for case in [
            (Case(dag={"default_args": {name: "x"}}), state, "success", "no import"),
            (Case({name: None}, {"default_args": {name: "x"}}), state, "no import", "success"),
        ]
    ],
    "A notifier raises": [(Case({"notifiers": [broken]}), state, "no start", "success")],
    "A subclass overrides": [
        (Case(operator=subclass("HITLOperator", validate_params_input=broken)), state, "failed", SUSPENDED),
        (
            Case(NUMBER, {}, {"n": "x"}, subclass("HITLOperator", validate_params_input=lambda *_: None)),
            state,
            "success",
            SUSPENDED,
        ),
    ],
    "A subclass sets the attribute": [
        (Case(operator=subclass("HITLOperator", execute=computing(form="x"))), state, "success", "no start")
    ],
}
#: The rows that other tests back.
TESTS = {
    "The Dag has `params`": "test_dag_params_are_not_form_fields",
    "A text field is left empty": (
        "tests/model/pages/test_comment_field.py::test_an_empty_text_is_accepted_unless"
    ),
    "An answer arrives after `": "tests/model/answers/test_answer_order.py::test_a_late_vote_is_refused",
    "A request with `defaults=[]`": "test_empty_defaults_are_no_defaults",
    "Only `[core] default_task": "tests/unit/arguments/test_effective.py::test_default_execution_timeout",
    "`default_args` has `options`": "tests/unit/arguments/test_effective.py::test_every_way_has_the",
    "A request is created": "test_notifiers_run_before_the_request_is_stored",
    "A rejection or branch sets": "test_a_rejection_or_branch_returns_the_answer",
    "An approval with `outlets`": "tests/unit/checks/test_wiring.py::test_rejection_emits_no_asset_event",
    "A task with `all_done`": "tests/model/guards/test_batches.py::test_report_of_a_single_approval_runs",
    "A `HITLOperator` with Approve": (
        "tests/model/guards/test_rejection_plan.py::test_reject_that_nothing_reads"
    ),
    "A task reads a key": "tests/unit/results/test_keys.py::test_the_keys_of_an_answer_arrive",
    "A request has a downstream": "tests/model/results/test_keys.py::test_keys_cost_one_call",
    "A task takes the operator": "tests/unit/checks/test_wiring.py::test_task_that_takes_the_operator",
    "A subclass has a class": "tests/unit/checks/test_wiring.py::test_ignored_restriction_fails",
    "During a run, an edit": "tests/model/guards/test_rejections.py::test_replaced_item_inherits_no_approval",
    "A task reads `responded_by_user": (
        "tests/model/access/test_identity.py::test_the_result_has_the_username"
    ),
    "A link to the request": "test_a_link_keeps_the_path_and_encodes_ids",
}


def test_every_row_has_a_test():
    """The differences in task states have their own table and comparison."""
    page = (ROOT / "docs/reference/standard-differences.md").read_text(encoding="utf-8")
    tables = page.partition("\n## Task states\n")[0]
    situations = re.findall(r"^\| (?!Situation )(.*?) \|", tables, re.MULTILINE)
    known = [*ROWS, *TESTS]
    assert sorted(known) == sorted(next(filter(row.startswith, known), row) for row in situations)
    for reference in TESTS.values():
        path, _, name = reference.rpartition("::")
        assert f"def {name}" in (ROOT / (path or __file__)).read_text(encoding="utf-8")


@pytest.mark.parametrize("row", ROWS)
@needs_current_standard_provider
def test_listed_difference(row):
    """Each case gives the listed value with each provider."""
    for case, read, theirs, mine in ROWS[row]:
        assert [read(observe(module, case)) for module in (standard, ours)] == [theirs, mine]


def made(module, name="HITLOperator", dag=None, **arguments):
    """Return an operator with two downstream tasks."""
    with DAG("d", **dag or {}):
        given = {} if name == "ApprovalOperator" else {"options": ["one", "two"]}
        task = getattr(module, name)(task_id="ask", subject="s", **given, **arguments)
        task >> [BaseOperator(task_id="one"), BaseOperator(task_id="two")]
    return task


def test_dag_params_are_not_form_fields():
    """Where the standard provider requires them in an answer, Handoff accepts them."""
    for module, fields in ((standard, {"n"} if SINCE_32 else {"n", "x"}), (ours, {"n"})):
        with mock_supervisor() as driver:
            task = made(module, dag={"params": {"x": 1}}, params={"n": 1})
            begun = driver.start(task)
            assert set(driver.supervisor.row.params) == fields
            sent = {"n": 2} if SINCE_32 else {"n": 2, "x": 3}
            driver.resume_with(
                task, {**(begun.kwargs if module is ours else {}), "event": build_event("one", **sent)}
            )
            assert driver.supervisor.xcom("ask")["params_input"] == sent


@needs_current_standard_provider
def test_empty_defaults_are_no_defaults():
    """Airflow answers with the defaults of the row unless they are null."""
    for module, stored, expected in ((standard, [], "success"), (ours, None, "failed")):
        with mock_supervisor() as driver:
            task = made(module, defaults=[], response_timeout=timedelta(hours=1))
            begun = driver.start(task)
            assert driver.supervisor.row.defaults == stored
            kwargs = begun.kwargs if module is ours else {}
            assert driver.resume_with(task, {**kwargs, "event": build_event(timedout=True)}).state == expected


@pytest.mark.parametrize(("module", "rows"), [(standard, 1), (ours, 0)])
def test_notifiers_run_before_the_request_is_stored(module, rows):
    """The notifier counts the stored rows."""
    seen = []
    with mock_supervisor() as driver:
        count = [lambda context: seen.append(len(driver.supervisor.list_messages("CreateHITLDetailPayload")))]
        driver.start(made(module, notifiers=count))
    assert seen == [rows]


@pytest.mark.parametrize(("name", "option"), [("ApprovalOperator", "Reject"), ("HITLBranchOperator", "one")])
def test_a_rejection_or_branch_returns_the_answer(name, option):
    """The standard operators stop before they return it."""
    with mock_supervisor() as driver:
        assert driver.resume_with(made(standard, name), {"event": build_event(option)}).state == "success"
        assert driver.supervisor.xcom("ask") in (None, [option])
        driver.answer(made(ours, name), option)
        assert driver.supervisor.xcom("ask")["chosen_options"] == [option]


def test_a_link_keeps_the_path_and_encodes_ids():
    """A run ID may contain any character."""
    ti = SimpleNamespace(dag_id="d", run_id="a#b", task_id="ask", map_index=-1)
    theirs, mine = (
        made(module).generate_link_to_ui(task_instance=ti, base_url="https://example.org/prod")
        for module in (standard, ours)
    )
    assert theirs.startswith("https://example.org/dags/d/runs/a#b/")
    assert mine.startswith("https://example.org/prod/dags/d/runs/a%23b/")
