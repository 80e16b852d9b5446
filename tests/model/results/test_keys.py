"""A key of a result is its approved value or an error, wherever a task reads it."""

from __future__ import annotations

import pytest
from airflow.sdk import BaseOperator, ObjectStoragePath, task, task_group
from dev.payments import Payments, add_step, pay

pytestmark = pytest.mark.compat


@task.approval(edit=["table"])
def review(name="a"):
    """Drop this table?"""
    return {"table": name, "note": None, "size": {"rows": 7}}


@task
def pull(*keys, ti=None):
    pay.function([ti.xcom_pull(task_ids="review", key=key) for key in keys], ti=ti)


class Query(BaseOperator):
    template_fields = ("sql",)
    template_ext = (".sql",)

    def __init__(self, *, sql, **arguments):
        super().__init__(**arguments)
        self.sql = sql

    def execute(self, context):
        pay.function(str(self.sql), ti=context["ti"])


def test_corrected_key_reaches_a_function_a_path_and_the_file_of_a_mapped_task(airflow, tmp_path):
    (tmp_path / "drop.sql").write_text("drop {{ ti.xcom_pull(task_ids='review', key='table') }}")

    def build():
        result = review()
        result.operator.dag.template_searchpath = [str(tmp_path)]
        result >> pull("table", "note", "size", "diff")
        result >> Query(task_id="path", sql=ObjectStoragePath(f"file:///data/{result['table']}"))
        result >> Query.partial(task_id="file").expand(sql=["drop.sql"])

    run = Payments(airflow, build)
    run.answer("review", "Approve", table="b")
    pulled = ["b", None, {"rows": 7}, {"table": {"before": "a", "after": "b"}}]
    assert sorted(run.paid, key=str) == [pulled, "drop b", "file:///data/b"]


def test_f_string_in_a_mapped_group_reads_its_own_item(airflow):
    @task_group(prefix_group_id=False)
    def each(name):
        result = review.override(reject_policy="all")(name)
        result >> add_step("backup") >> pay(f"drop {result['table']} {result['size']['rows']}")

    def build():
        each.expand(name=["a", "b", "c"])
        dag = add_step("other").operator.dag
        result = dag.get_task("review").output
        result >> pay.override(task_id="report", trigger_rule="all_done")(f"all {result['table']}")

    run = Payments(airflow, build)
    for index, option in enumerate(("Approve", "Reject", "Approve")):
        run.answer("review", option, index=index)
    assert sorted(run.paid) == ["all ['a', 'c']", "drop a 7", "drop c 7"]


def test_key_of_a_mapped_approval_lists_the_approved_values(airflow):
    def build():
        results = review.override(reject_policy="all").expand(name=["a", "b"])
        pay([results["size"]["rows"], results["note"], results["table"]])

    run = Payments(airflow, build)
    run.answer("review", "Reject", index=0)
    run.answer("review", "Approve", index=1, table="c")
    assert run.paid == [[[7], [None], ["c"]]]


def add_wide_result(count, is_read=True, **arguments):
    result = task.approval(task_id="review", **arguments)(lambda: {f"k{n}": n for n in range(count)})()
    if is_read:
        result >> pull("k0", f"k{count - 1}")


@pytest.mark.parametrize(
    "arguments", [{}, pytest.param({"approve_if": True}, marks=pytest.mark.full)], ids=["answered", "by rule"]
)
def test_keys_cost_one_call(airflow, monkeypatch, arguments):
    calls = []
    send_request = airflow.execution_api.request

    def record_call(method, url, **request):
        is_pull = method == "GET" and "/review/k" in url
        if "/execution/xcoms/" in url and "/review/" in url and not is_pull:
            calls.append(url)
        return send_request(method, url, **request)

    def count_calls(count, is_read):
        calls.clear()
        run = Payments(airflow, lambda: add_wide_result(count, is_read, **arguments))
        if not arguments:
            run.answer("review", "Approve")
        assert run.paid == [[0, count - 1]] * is_read
        return len(calls)

    monkeypatch.setattr(airflow.execution_api, "request", record_call)
    assert count_calls(5, True) == count_calls(500, True) == count_calls(5, False) + 1


@pytest.mark.usefixtures("separate_execution_api")
def test_keys_are_stored_without_the_plugin(airflow):
    assert Payments(airflow, lambda: add_wide_result(3, approve_if=True)).paid == [[0, 2]]


def test_key_replaces_what_the_function_has_pushed(airflow):
    def compute(ti=None):
        ti.xcom_push("table", "a")
        return {"table": "a"}

    run = Payments(airflow, lambda: task.approval(task_id="review", edit=True)(compute)() >> pull("table"))
    run.answer("review", "Approve", table="b")
    assert run.paid == [["b"]]


@pytest.mark.parametrize(
    ("rule", "paid"), [("none_failed_min_one_success", []), ("none_failed", ["rm /data/None"])]
)
def test_join_formats_a_rejected_key_only_if_it_is_meant_to_run(airflow, rule, paid):
    def build():
        result = review()
        join = Query(task_id="remove", sql=f"rm /data/{result['table']}", trigger_rule=rule)
        [result >> add_step("prepare"), add_step("other")] >> join

    run = Payments(airflow, build)
    run.answer("review", "Reject")
    assert (run.state("remove"), run.paid) == ("success" if paid else "failed", paid)
