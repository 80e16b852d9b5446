"""A stub's options and arguments are applied, or its program does not start."""

from __future__ import annotations

import getpass
import json
import sys
from types import SimpleNamespace

import pytest

from airflow_handoff._supervisor import config, limits
from airflow_handoff.compat import untested
from airflow_handoff.compat.versions import HAS_COORDINATORS, HAS_REGIONS
from airflow_handoff.coordinators.base import SubprocessCoordinator
from airflow_handoff.coordinators.launch import Launch

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")
passes_arguments = pytest.mark.skipif(not HAS_REGIONS, reason="stubs receive arguments from Airflow 3.4 on")
WORKER = getpass.getuser()
OLD_SCHEMA = "2026-06-16"


def run_stub(stage, schema=OLD_SCHEMA, **settings):
    """Return the errors of a stub, after checking that its program has started only if there are none."""
    marker = stage.folder / "started"
    program = stage.folder / "program.py"
    program.write_text(f"open({str(marker)!r}, 'w').close()\n{stage.runtime}\nset_xcom(True); succeed()")

    class Coordinator(SubprocessCoordinator):
        def launch(self, what, **kwargs):
            return Launch(command=[sys.executable, str(program)], schema_version=schema)

    result = stage.run(Coordinator(**settings))
    errors = "".join(result.lines("error"))
    assert (result.state, marker.exists()) == (("failed", False) if errors else ("success", True))
    return errors


def make_native(stage, monkeypatch):
    """Make the task that of a native Dag, in a configured Dag bundle."""
    from airflow.dag_processing.bundles import manager

    classpath = "airflow.dag_processing.bundles.local.LocalDagBundle"
    bundle = {"name": "b", "classpath": classpath, "kwargs": {"path": str(stage.folder)}}
    monkeypatch.setenv("AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST", json.dumps([bundle]))
    stage.dag_file = "sales"
    if cached := getattr(manager, "_get_bundle_config_source", None):  # Airflow 3.5 reads the option once.
        monkeypatch.setattr(manager, "_get_bundle_config_source", cached.__wrapped__)


@pytest.mark.parametrize("hook", ["pre_execute", "post_execute"])
def test_a_hook_fails_the_stub(stage, hook):
    """``skip_if`` is a ``pre_execute``."""
    stage.api.limit = [None, hook]
    errors = run_stub(stage)
    assert hook in errors
    assert "@task.runtime" in errors


@pytest.mark.parametrize(
    ("run_as_user", "default", "source"),
    [
        ("sandbox", "", "run_as_user is 'sandbox'"),
        (None, "sandbox", "default_impersonation is 'sandbox'"),
        (WORKER, "sandbox", ""),
        (None, WORKER, ""),
    ],
)
def test_a_stub_never_runs_as_another_user_than_the_named_one(
    stage, monkeypatch, run_as_user, default, source
):
    """The task's option overrides the setting."""
    monkeypatch.setenv("AIRFLOW__CORE__DEFAULT_IMPERSONATION", default)
    stage.api.run_as_user = run_as_user
    stage.api.limit = [None, "run_as_user"] if run_as_user else [None]
    errors = run_stub(stage, strict_options=True)
    assert (source in errors, bool(errors)) == (True, bool(source))


def test_without_do_xcom_push_only_the_result_is_not_stored(stage):
    """As in a Python task, other XComs are."""
    stage.api.do_xcom_push = False
    result = stage.script('set_xcom([1, 2]); set_xcom(3, "count"); succeed()')
    assert (result.state, result.api.xcoms) == ("success", {"count": 3})


def test_options_that_cannot_be_fetched_fail_the_attempt(stage):
    """Any of them could forbid the start."""
    stage.api.refuse["/handoff_task_details"] = (403, "denied")
    assert "Cannot read the options" in run_stub(stage)


def test_options_that_come_with_the_start_take_no_call(stage):
    """The program does not see them."""
    stage.api.adds_options, stage.api.do_xcom_push = True, False
    result = stage.script('set_xcom(1); set_xcom(len(context["variables"]), "count"); succeed()')
    assert result.api.xcoms == {"count": 0}
    assert stage.api.bodies("/handoff_task_details") == []


@pytest.mark.parametrize(("default", "fails"), [("sandbox", True), (WORKER, False), ("", False)])
def test_a_native_task_never_runs_as_another_user_than_the_named_one(stage, monkeypatch, default, fails):
    """Its code would have the worker's rights."""
    monkeypatch.setenv("AIRFLOW__CORE__DEFAULT_IMPERSONATION", default)
    make_native(stage, monkeypatch)
    assert ("default_impersonation" in run_stub(stage)) == fails


def test_a_native_task_without_do_xcom_push_stores_no_result(stage, monkeypatch):
    """Airflow's SDKs offer the option, and leave it to the supervisor."""
    make_native(stage, monkeypatch)
    stage.api.do_xcom_push = False
    result = stage.script('set_xcom([1, 2]); set_xcom(3, "count"); succeed()')
    assert (result.state, result.api.xcoms) == ("success", {"count": 3})


@passes_arguments
def test_a_call_without_arguments_passes_the_defaults_of_the_signature(stage):
    """Airflow stores none for ``purge()``."""
    stage.api.defaults = {"dry_run": "True", "regions": "('eu', None)"}
    result = stage.script(
        'set_xcom({one["name"]: one["value"] for one in context["arg_bindings"]}); succeed()',
        schema=config.SCHEMA_WITH_ARGUMENTS,
    )
    assert result.api.xcoms == {"return_value": {"dry_run": True, "regions": ["eu", None]}}


@passes_arguments
@pytest.mark.parametrize("expression", ["DRY_RUN", "{1, 2}", "1e999", None])
def test_a_default_that_cannot_be_read_fails_the_stub(stage, expression):
    """The Dag file is not run."""
    stage.api.defaults = {"dry_run": expression}
    assert ("Pass dry_run in the call" if expression else "rename one") in run_stub(
        stage, config.SCHEMA_WITH_ARGUMENTS
    )


@pytest.mark.parametrize(
    ("expression", "takes_arguments", "fails"),
    [("True", None, True), ("None", None, False), ("True", False, False)],
)
def test_a_default_that_the_schema_cannot_pass_fails_the_stub(stage, expression, takes_arguments, fails):
    """``None`` is no value."""
    stage.api.defaults = {"dry_run": expression}
    assert ("(dry_run)" in run_stub(stage, takes_arguments=takes_arguments)) == fails


def test_a_server_without_the_plugin_runs_the_stub(stage):
    """It has no options to report."""
    stage.api.limit = None
    assert run_stub(stage) == ""


@pytest.mark.parametrize("takes_arguments", [None, False])
@pytest.mark.parametrize("lost", [limits.LITERAL_ARGUMENTS, limits.MAPPED_ARGUMENTS])
def test_arguments_that_airflow_does_not_pass_fail_the_stub(stage, lost, takes_arguments):
    """A coordinator can declare that its programs need none."""
    stage.api.limit = [None, lost]
    assert ("takes_arguments" in run_stub(stage, takes_arguments=takes_arguments)) == (
        takes_arguments is None
    )


@passes_arguments
@pytest.mark.parametrize(
    ("binding", "fails"),
    [
        ({"kind": "literal", "value": True}, True),
        ({"kind": "literal", "value": True, "from_default": True}, True),
        ({"kind": "literal", "value": None, "from_default": True}, False),
        ({"kind": "xcom", "task_id": "upstream"}, False),
    ],
)
def test_a_value_that_the_schema_cannot_pass_fails_the_stub(stage, binding, fails):
    """An upstream task is only a dependency."""
    stage.api.arg_bindings = [{"name": "dry_run", **binding}]
    assert ("(dry_run)" in run_stub(stage)) == fails


@passes_arguments
@pytest.mark.parametrize(("value", "fails"), [("{{ ds }}", True), ("{{ .Name }}", False)])
def test_jinja_in_an_argument_fails_the_stub(stage, value, fails):
    """The program would get that text."""
    stage.api.arg_bindings = [{"name": "day", "kind": "literal", "value": value}]
    assert ("@task.runtime" in run_stub(stage, config.SCHEMA_WITH_ARGUMENTS)) == fails


@pytest.mark.parametrize(
    ("value", "is_jinja"),
    [
        ("{{ds}}", True),
        ({"paths": ["/data/{{ params.day | lower }}"]}, True),
        ("{% if params.full %}all{% endif %}", True),
        ("{{ 'a' ~ ds }}", True),
        ("{{ dag_run.conf.get('a', {}) }}", True),
        ("{{ .Name }} on {{ ds }}", True),
        ("{{.Name}}", False),
        ("{{ range $i, $item := .Items }}{{ $item }}{{ else }}none{{ end }}", False),
        ('{{ if .Paid }}{{ printf "%d" .Total }}{{- end }}', False),
        ('{"a": {"b": 1}}', False),
        ("{{1,2},{3,4}}", False),
        ("LIKE '{%'", False),
    ],
)
def test_jinja_is_told_from_other_braces(value, is_jinja):
    """Go templates, JSON and SQL have them too."""
    assert limits.has_jinja(value) == is_jinja


@passes_arguments
@pytest.mark.parametrize("results", [[10, 20], [10]])
def test_a_stub_after_a_loop_gets_all_iterations(stage, results):
    """Airflow refuses to choose one of them."""
    refusal = "A loop producer requires an explicit scope or a consumer inside the loop"
    stage.api.refuse["/number/return_value"] = (400, {"message": refusal})
    stage.api.mapped_xcoms = results
    stage.api.arg_bindings = [{"name": "numbers", "kind": "xcom", "task_id": "number"}]
    result = stage.script(
        """
        set_xcom(ask("GetXCom", dag_id="d", run_id="r", task_id="number", key="return_value")[0]["value"])
        succeed()
        """,
        schema=config.SCHEMA_WITH_ARGUMENTS,
    )
    assert result.api.xcoms == {"return_value": results}


@passes_arguments
@pytest.mark.parametrize("takes_arguments", [None, False])
def test_an_argument_that_airflow_leaves_unresolved_fails_the_stub(stage, monkeypatch, takes_arguments):
    """Airflow 3.5 has such kinds for mapped tasks. Here, an older kind stands in for them."""
    monkeypatch.setattr("airflow_handoff._supervisor.task.RESOLVED_ARGUMENT_KINDS", ("literal",))
    stage.api.arg_bindings = [{"name": "row", "kind": "xcom", "task_id": "rows"}]
    errors = run_stub(stage, schema=config.SCHEMA_WITH_ARGUMENTS, takes_arguments=takes_arguments)
    assert ("Use @task.runtime" in errors) == (takes_arguments is None)


@pytest.mark.parametrize(
    ("seconds", "is_on_the_worker", "expected"),
    [(None, True, 600), (None, False, None), (0.0, True, None), (0.0, False, None), (5.0, True, 5)],
)
def test_timeout_of_a_stub(monkeypatch, seconds, is_on_the_worker, expected):
    """Zero means none. Before Airflow 3.5, the Dag has the default, and None is an explicit choice."""
    from airflow_handoff.coordinators.attempt import Attempt

    monkeypatch.setenv("AIRFLOW__CORE__DEFAULT_TASK_EXECUTION_TIMEOUT", "600")
    monkeypatch.setattr(config, "HAS_WORKER_DEFAULT_TIMEOUT", is_on_the_worker)
    attempt = Attempt(workload=None, supervisor=None, settings=None)
    attempt._options = limits.TaskOptions(timeout_seconds=seconds, ignored=[])
    assert attempt.fetch_timeout() == expected


@pytest.mark.parametrize(
    ("setting", "event", "starts"),
    [
        ("", None, False),
        ("3.8", None, False),
        ("3.9", None, True),
        ("", {"status": "done"}, False),
        ("", {"chosen_options": ["Approve"]}, True),
    ],
)
def test_an_untested_airflow_must_be_named(stage, monkeypatch, setting, event, starts):
    """The setting expires with the next minor version, and an answer still reaches its program."""
    monkeypatch.setattr(
        untested, "versions", SimpleNamespace(IS_UNTESTED=True, get_airflow_version=lambda: (3, 9))
    )
    monkeypatch.setenv("AIRFLOW__HANDOFF__UNTESTED_AIRFLOW", setting)
    if event:
        stage.api.next_method = "execute_complete"
        stage.api.next_kwargs = {"event": event}
    assert ("[handoff] untested_airflow = 3.9" in run_stub(stage)) != starts


@pytest.mark.parametrize(("multiple_outputs", "total"), [(True, 420), (False, None)])
def test_each_key_of_a_result_is_an_xcom(stage, multiple_outputs, total):
    """A key that the program pushes itself stays as it is."""
    stage.api.multiple_outputs = multiple_outputs
    result = stage.script('set_xcom({"total": 420, "note": "a"}); set_xcom("own", key="note"); succeed()')
    assert (result.state, stage.api.xcoms.get("total"), stage.api.xcoms["note"]) == ("success", total, "own")


def test_program_gets_only_the_documented_names_of_levels(monkeypatch):
    """Airflow also accepts the aliases of Python's logging module."""
    monkeypatch.setenv("AIRFLOW__LOGGING__LOGGING_LEVEL", "WARN")
    monkeypatch.setenv("AIRFLOW__LOGGING__NAMESPACE_LEVELS", "acme=fatal, warn=NOTSET")
    settings = config.build_settings_environment()
    assert settings["AIRFLOW__LOGGING__LOGGING_LEVEL"] == "WARNING"
    assert settings["AIRFLOW__LOGGING__NAMESPACE_LEVELS"] == "acme=CRITICAL, warn=DEBUG"
