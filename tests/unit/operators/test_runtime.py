"""Non-Python programs in Python tasks: arguments, runtime names and parse-time checks."""

from __future__ import annotations

import contextlib
import datetime
import decimal
import json
import uuid
import zipfile
from contextlib import nullcontext
from types import SimpleNamespace

import numpy as np
import pytest
from airflow.sdk import DAG, task

from airflow_handoff.bundles.metadata import BundleMetadata, DagEntry, Sdk
from airflow_handoff.bundles.readers import pack_executable
from airflow_handoff.compat import untested
from airflow_handoff.coordinators.arguments import InvalidArguments, bind_arguments
from airflow_handoff.coordinators.launch import CoordinatorMisconfigured
from airflow_handoff.operators.runtime import (
    ExternalRuntimeOperator,
    ProgramFailed,
    check_function,
    resolve_runtime,
)


def test_arguments_keep_their_order_and_are_json():
    """Each is a literal, and times are strings with a format."""
    moment = datetime.datetime(2026, 1, 2, 3, tzinfo=datetime.UTC)
    given = {
        "rows": [1, 2.5, None, {"deep": [True]}],
        "at": moment,
        "day": datetime.date(2026, 1, 2),
        "price": decimal.Decimal("1.10"),
        "id": uuid.UUID(int=1),
        "wait": datetime.timedelta(seconds=90),
    }
    bindings = bind_arguments(given)
    assert [one["name"] for one in bindings] == list(given)
    assert {one["kind"] for one in bindings} == {"literal"}
    json.dumps(bindings, allow_nan=False)
    by_name = {one["name"]: one for one in bindings}
    assert by_name["rows"]["value"] == given["rows"]
    assert by_name["at"]["value"] == "2026-01-02T03:00:00+00:00"
    assert by_name["at"]["value_schema"] == {"type": "string", "format": "date-time"}
    assert by_name["price"]["value"] == "1.10"
    assert by_name["wait"]["value"] == "PT90S"


def test_numpy_scalars_are_passed_as_their_values():
    """A comparison of a DataFrame's values gives NumPy's own False."""
    bindings = bind_arguments(
        {"ok": np.bool_(False), "rows": {"count": np.int64(3), "mean": np.float32(0.5)}}
    )
    assert json.dumps([one["value"] for one in bindings]) == '[false, {"count": 3, "mean": 0.5}]'


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ({"x": float("nan")}, "x is nan"),
        ({"x": {"y": [float("inf")]}}, r"x.y\[0\] is inf"),
        ({"x": {1: 2}}, "string keys"),
        ({"x": b"bytes"}, "type bytes"),
        ({"x": object()}, "type object"),
        ({"x": np.datetime64("2026-01-02T00:00:00.000000001")}, "type datetime64"),
        ({"x": datetime.datetime(2026, 1, 2)}, "without a time zone"),
        ({"day_of": 1, "dayOf": 2}, "'day_of' and 'dayOf'"),
    ],
)
def test_non_json_arguments_fail_before_launch(given, said):
    """The message names the argument and the fix."""
    with pytest.raises(InvalidArguments, match=said):
        bind_arguments(given)


EXECUTABLE = "airflow_handoff.coordinators.ExecutableCoordinator"
JAVA = "airflow_handoff.coordinators.JavaCoordinator"
LOST = "JavaCoordinator.*rows, limit"


@pytest.mark.parametrize(("schema", "binds"), [("2026-06-16", False), ("2026-10-30", True)])
def test_argument_support_of_java_depends_on_the_jar(tmp_path, monkeypatch, schema, binds):
    """The Dag is valid if the JAR exists only on workers."""
    runtimes = {"java": {"classpath": JAVA, "kwargs": {"jars_root": str(tmp_path)}}}
    monkeypatch.setenv("AIRFLOW__HANDOFF__RUNTIMES", json.dumps(runtimes))
    with DAG("d", schedule=None):

        @task.runtime("java")
        def price(rows, limit=5): ...

        price([1])
        with zipfile.ZipFile(tmp_path / "tasks.jar", "w") as jar:
            manifest = f"Main-Class: Main\nAirflow-Supervisor-Schema-Version: {schema}\n"
            jar.writestr("META-INF/MANIFEST.MF", manifest)
        with nullcontext() if binds else pytest.raises(InvalidArguments, match=LOST):
            price([1])
        ExternalRuntimeOperator(task_id="none", runtime="java")
        ExternalRuntimeOperator(
            task_id="bound", runtime="java", runtime_kwargs={"takes_arguments": True}, arguments={"x": 1}
        )
        ExternalRuntimeOperator(task_id="elsewhere", runtime="on-workers-only", arguments={"x": 1})


def test_coordinator_without_arguments_refuses_them_at_parse_time():
    """The program does not have to be available."""
    with DAG("d", schedule=None), pytest.raises(InvalidArguments, match=LOST):
        ExternalRuntimeOperator(
            task_id="t",
            runtime=JAVA,
            runtime_kwargs={"takes_arguments": False},
            arguments={"rows": [], "limit": 5},
        )


@pytest.mark.parametrize(
    ("language", "version", "newest", "binds"),
    [
        ("go", "0.1.0", None, False),
        ("go", "0.1.0", "2026-10-30", True),
        ("typescript", "0.1.0-beta1", None, False),
        ("typescript", "1.0", None, True),
        ("rust", "1", None, True),
    ],
)
def test_argument_support_depends_on_the_bundle_sdk(tmp_path, language, version, newest, binds):
    """It is checked at parse time if the bundle is available, and otherwise before launch."""
    (tmp_path / "binary").write_bytes(b"#!/bin/sh\n")
    sdk = Sdk(
        language=language,
        version=version,
        supervisor_schema_version="2026-06-16",
        newest_schema_version=newest,
    )
    metadata = BundleMetadata(sdk=sdk, dags={"d": DagEntry(tasks=("t",))})
    pack_executable(tmp_path / "binary", tmp_path / "program", metadata)
    what, root = SimpleNamespace(dag_id="d", task_id="t"), {"executables_root": str(tmp_path)}
    runtime = resolve_runtime(EXECUTABLE, root)
    with DAG("d", schedule=None):
        for hand_over in (
            lambda: runtime.prepare(what, arguments=("x",)),
            lambda: ExternalRuntimeOperator(task_id="t", runtime=runtime, arguments={"x": 1}),
        ):
            refused = pytest.raises(InvalidArguments, match=f"to {language} {version} .*got x")
            with nullcontext() if binds else refused:
                hand_over()
    assert runtime.prepare(what).launch is not None
    willing = resolve_runtime(EXECUTABLE, {**root, "takes_arguments": True})
    assert willing.prepare(what, arguments=("x",)).launch is not None


def test_colliding_argument_names_fail_at_parse_time():
    """No Dag run is needed."""
    with pytest.raises(InvalidArguments, match="rename one"):
        ExternalRuntimeOperator(task_id="t", runtime="x", arguments={"a_b": 1, "ab": 2})


def test_runtimes_by_name(monkeypatch):
    """A name is looked up in ``[handoff] runtimes``, then in ``[sdk] coordinators``; a class has its path."""
    python = "airflow_handoff.coordinators.PythonCoordinator"
    mine = {"pricing": {"classpath": python, "kwargs": {"module": "here"}}}
    monkeypatch.setenv("AIRFLOW__HANDOFF__RUNTIMES", json.dumps(mine))
    monkeypatch.setenv("AIRFLOW__SDK__COORDINATORS", json.dumps({"other": {"classpath": python}}))
    assert resolve_runtime("pricing", {}).module == "here"
    assert resolve_runtime("pricing", {"module": "there"}).module == "there"
    assert resolve_runtime("other", {}).module == ""
    assert resolve_runtime(python, {"module": "m"}).module == "m"


@pytest.mark.parametrize(
    ("name", "said"),
    [
        (
            "pricin",
            r"'pricin'.*\[handoff\] runtimes.*\[sdk\] coordinators; did you mean 'pricing'",
        ),
        (
            "airflow_handoff.coordinators.PythonCordinator",
            "did you mean 'airflow_handoff.coordinators.Python",
        ),
        ("no_such_module.Thing", "cannot be imported"),
        ("broken", "names 'broken' without a classpath"),
        ("json.JSONDecoder", "SubprocessCoordinator"),
    ],
)
def test_invalid_runtime_is_reported(monkeypatch, name, said):
    """The message has the entry, the key and the closest valid name."""
    python = "airflow_handoff.coordinators.PythonCoordinator"
    mine = {"pricing": {"classpath": python}, "broken": {}}
    monkeypatch.setenv("AIRFLOW__HANDOFF__RUNTIMES", json.dumps(mine))
    with pytest.raises(CoordinatorMisconfigured, match=said):
        resolve_runtime(name, {})


def test_invalid_json_setting_is_reported(monkeypatch):
    """The message names the setting instead of showing a parser traceback."""
    monkeypatch.setenv("AIRFLOW__HANDOFF__RUNTIMES", "{pricing}")
    with pytest.raises(ValueError, match=r"\[handoff\] runtimes is not JSON"):
        resolve_runtime("pricing", {})


def test_the_decorator_binds_by_the_signature():
    """Positions, keywords and defaults become arguments in declared order."""
    with DAG("d", schedule=None):

        @task.runtime("pricing", retries=3)
        def price(day, rows, limit=10): ...

        operator = price("{{ ds }}", rows=[1]).operator
    assert operator.task_id == "price"
    assert operator.retries == 3
    assert operator.runtime == "pricing"
    assert dict(operator._collect_arguments({})) == {"day": "{{ ds }}", "rows": [1], "limit": 10}
    assert "op_kwargs" in operator.template_fields


def test_context_parameters_are_passed():
    """A parameter named after a context key gets its value, as in a Python task."""
    with DAG("d", schedule=None):

        @task.runtime("pricing")
        def price(rows, ds, run_id=None): ...

        asked = price([1]).operator, price([1], ds="2026-01-01").operator
    context = {"run_id": "march", "ds": "2026-03-02", "ti": object()}
    assert [list(operator._collect_arguments(context).values()) for operator in asked] == [
        [[1], "2026-03-02", "march"],
        [[1], "2026-01-01", "march"],
    ]


def test_docstring_is_allowed_as_the_body():
    """A function may say what the program does."""
    with DAG("d", schedule=None):

        @task.runtime("pricing")
        def price(day):
            """Price the day."""

        price(1)


@pytest.mark.parametrize(
    ("body", "is_empty"),
    [
        *(
            (body, True)
            for body in ("...", "pass", "'Price.'", "'Price.'\n ...", "return", "pass\n return None")
        ),
        *(
            (body, False)
            for body in ("return 0", "return True", "return ''", "return ...", "raise ValueError")
        ),
    ],
)
def test_only_a_function_without_effect_is_a_declaration(body, is_empty):
    """Each version of Python compiles these differently."""
    namespace = {}
    exec(f"def price(day):\n {body}", namespace)
    with contextlib.nullcontext() if is_empty else pytest.raises(InvalidArguments, match="has a body"):
        check_function(namespace["price"])


def test_function_body_is_rejected():
    """Variadic parameters and a missing name are also rejected."""
    with DAG("d", schedule=None):

        @task.runtime("pricing")
        def price(day):
            return day

        with pytest.raises(InvalidArguments, match="price has a body, which would never run"):
            price(1)

        @task.runtime("pricing")
        def many(*days): ...

        with pytest.raises(InvalidArguments, match=r"many takes \*days"):
            many(1)
    with pytest.raises(TypeError, match="needs the name of a runtime"):

        @task.runtime
        def nameless(): ...


def test_program_does_not_start_on_an_untested_airflow(monkeypatch):
    """The error names the setting."""
    monkeypatch.setattr(
        untested, "versions", SimpleNamespace(IS_UNTESTED=True, get_airflow_version=lambda: (3, 9))
    )
    with pytest.raises(ProgramFailed, match=r"\[handoff\] untested_airflow = 3\.9"):
        ExternalRuntimeOperator(task_id="t", runtime=EXECUTABLE).execute({})
