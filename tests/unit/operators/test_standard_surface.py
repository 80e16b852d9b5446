"""The same arguments, Dag settings and subclasses give the same result with either import.

Each case runs in Airflow's task runner with the installed standard provider, which is the reference.
"""

from __future__ import annotations

import copy
from datetime import timedelta

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, Param
from tests.standard_provider import needs_current_standard_provider
from tests.unit.operators.standard_cases import Case, computing, observe, parent, subclass

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT, HAS_SDK_SERDE
from airflow_handoff.operators import hitl as ours

pytestmark = pytest.mark.filterwarnings("ignore:.*execution_timeout")
HOUR = timedelta(hours=1)


def base_of(task):
    """Return the ``HITLOperator`` that a task derives from."""
    return next(cls for cls in type(task).__mro__ if cls.__name__ == "HITLOperator")


def only_the_answer(self, context, event):
    """Bypass the class that skips."""
    return base_of(self).execute_complete(self, context, event)


def adding_a_param(self, **kwargs):
    """Add a field after the constructor has run."""
    parent(self).__init__(**kwargs)
    self.params["late"] = Param(2, type="integer")


def prefilling(self, context):
    """Set a default before the request opens."""
    self.params["n"] = 5
    return parent(self).execute(context)


def params_dict(**params):
    """Return a function that builds a ``ParamsDict``."""
    return lambda: type(DAG("d").params)(copy.deepcopy(params))


NULLABLE = Param(None, type=["null", "integer"], title="Rows", description="All if empty")
FIELD_NAMES = ("comment", "Comment", "map_index", "options", "a b", "a.b", "größe", "subject", "result.x", "")
CASES = {
    **{f"field {name!r}": Case({"params": {name: ""}}, values={name: "text"}) for name in FIELD_NAMES},
    "empty comment": Case({"params": {"comment": ""}}),
    "null comment": Case({"params": {"comment": Param(None, type=["null", "string"])}}),
    "long comment": Case({"params": {"comment": ""}}, values={"comment": "x" * 5000}),
    "comment as a switch": Case(
        {"params": {"comment": Param(False, type="boolean")}}, values={"comment": True}
    ),
    "comment on rejection": Case(
        {"params": {"comment": ""}}, {}, {"comment": "no"}, "ApprovalOperator", "Reject"
    ),
    "nullable field": Case({"params": {"n": NULLABLE}}),
    "field of each type": Case(
        {"params": {"a": 1, "b": 1.5, "c": True, "d": [1], "e": {"f": None}, "g": None}}
    ),
    "field with choices": Case({"params": {"c": Param("a", enum=["a", "b"], values_display={"a": "A"})}}),
    "field with schema=": Case({"params": {"n": Param(1, schema={"type": "integer", "minimum": 1})}}),
    "field with a section": Case({"params": {"n": Param(1, section="More", description_md="**n**")}}),
    "date field": Case({"params": {"d": Param("2027-01-15", type="string", format="date")}}),
    "field with a false default": Case(
        {"params": {"n": Param(0, type="integer"), "s": Param("", type="string")}}
    ),
    "ParamsDict": Case({"params": params_dict(n=1)()}),
    "Dag param": Case(dag={"params": {"x": 1}}),
    "required Dag param": Case(dag={"params": {"x": Param(type="string")}}, conf={"x": "a"}, values={}),
    "required Dag param and a field": Case(
        {"params": {"n": 1}}, {"params": {"x": Param("", type="string")}}, conf={"x": "a"}
    ),
    "Dag param with a reserved name": Case(dag={"params": {"comment": "", "map_index": 0}}),
    "Dag param with the field's name": Case({"params": {"x": 2}}, {"params": {"x": 1}}),
    "Dag param in the answer": Case(dag={"params": {"note": " "}}, values={"note": "no"}),
    "field in the subject": Case({"params": {"n": 1}, "subject": "{{ params.n }}"}),
    "field with braces": Case({"params": {"sql": "select {a}"}}),
    "option names": Case({"options": [" a ", "ü/ß", "1", "a,b", "<b>", "x" * 300]}),
    "options as a tuple": Case({"options": ("a", "b")}),
    "options as keys": Case({"options": {"a": 1, "b": 2}.keys()}),
    "options as a set": Case({"options": {"a"}}),
    "options that look like files": Case({"options": ["a.sql", "b.json"], "defaults": "a.sql"}),
    "default as a tuple": Case({"defaults": ("two",)}),
    "several defaults": Case({"defaults": ["two", "one"], "multiple": True}),
    "empty subject": Case({"subject": ""}),
    "empty body": Case({"body": ""}),
    "assignee": Case({"assigned_users": {"id": "1", "name": "ada"}}),
    "assignees": Case({"assigned_users": [{"id": "1", "name": "ada"}, {"id": "2", "name": "bob"}]}),
    "no assignees": Case({"assigned_users": []}),
    "no notifiers": Case({"notifiers": []}),
    "zero timeout": Case({"response_timeout": timedelta(0)}),
    "execution_timeout": Case({"execution_timeout": HOUR}, option="timeout"),
    "timeout": Case({"response_timeout": HOUR}, option="timeout"),
    "do_xcom_push": Case({"do_xcom_push": False}),
    "multiple_outputs": Case({"multiple_outputs": True}),
    "native templates": Case(
        {
            "options": ["1", "2.0", "True", "None", "[1]", "1e3", "'a'"],
            "defaults": "2.0",
            "body": "b {{ 1 }}",
        },
        {"render_template_as_native_obj": True},
    ),
    "native templates and assignees": Case(
        {"assigned_users": [{"id": "1", "name": "ada"}, {"id": "2.50", "name": "None"}]},
        {"render_template_as_native_obj": True},
    ),
    "macros and filters": Case(
        {"subject": "{{ team | loud }}"},
        {"user_defined_macros": {"team": "a"}, "user_defined_filters": {"loud": str.upper}},
    ),
    "other delimiters": Case(
        {"subject": "[[ 1 + 1 ]] {{ a }}", "params": {"n": "{{ a }}"}},
        {"jinja_environment_kwargs": {"variable_start_string": "[[", "variable_end_string": "]]"}},
    ),
    "trailing newline": Case({"body": "b\n"}, {"jinja_environment_kwargs": {"keep_trailing_newline": False}}),
    **{
        f"default_args {name}": Case(dag={"default_args": {name: value}}, operator=operator, option=option)
        for name, value, operator, option in [
            ("body", "b", "HITLOperator", None),
            ("defaults", "two", "HITLOperator", None),
            ("defaults", "Reject", "ApprovalOperator", None),
            ("params", {"n": 1}, "HITLEntryOperator", None),
            ("multiple", True, "HITLBranchOperator", None),
            ("options", ["a"], "ApprovalOperator", None),
            ("assigned_users", {"id": "1", "name": "ada"}, "ApprovalOperator", None),
            ("execution_timeout", HOUR, "ApprovalOperator", None),
            ("fail_on_reject", True, "ApprovalOperator", "Reject"),
            ("ignore_downstream_trigger_rules", True, "ApprovalOperator", "Reject"),
        ]
    },
    "branch": Case(operator="HITLBranchOperator"),
    "branch with a mapping": Case(
        {"options": ["A", "two"], "options_mapping": {"A": "one"}}, operator="HITLBranchOperator"
    ),
    "branch with an unused option": Case({"options": ["one", "later"]}, operator="HITLBranchOperator"),
    "branch to a later task": Case({"options": ["later", "one"]}, operator="HITLBranchOperator"),
    "entry with options": Case({"options": ["Save"]}, operator="HITLEntryOperator"),
    "entry without defaults": Case({"defaults": None}, operator="HITLEntryOperator"),
    "subclass that does not skip": Case(
        operator=subclass(
            "ApprovalOperator",
            execute_complete=only_the_answer,
        ),
        option="Reject",
    ),
    "subclass that does not branch": Case(
        operator=subclass(
            "HITLBranchOperator",
            execute_complete=only_the_answer,
        )
    ),
    "subclass that chooses the branch": Case(
        operator=subclass(
            "HITLBranchOperator",
            execute_complete=lambda self, context, event: (
                only_the_answer(self, context, event),
                self.do_branch(context, "two"),
            )[1],
        )
    ),
    "subclass that skips": Case(
        operator=subclass(
            "ApprovalOperator",
            execute_complete=lambda self, context, event: (
                only_the_answer(self, context, event),
                self.skip(ti=context["ti"], tasks=[self.dag.get_task("two")]),
            )[0],
        ),
        option="Reject",
    ),
    "subclass with other labels": Case(
        operator=subclass("ApprovalOperator", APPROVE="Yes", REJECT="No"), option="No"
    ),
    "subclass that approves with other labels": Case(
        operator=subclass("ApprovalOperator", APPROVE="Yes", REJECT="No")
    ),
    "subclass with another OK": Case(operator=subclass("HITLEntryOperator", OK="Save")),
    "subclass with a template file": Case(
        {"options": ["a.md", "b"]}, operator=subclass("HITLOperator", template_ext=(".md",))
    ),
    "subclass with template fields": Case(
        {"body": "{{ 1 }}"}, operator=subclass("HITLOperator", template_fields=("subject",))
    ),
    "subclass that computes the question": Case(
        operator=subclass(
            "HITLOperator", execute=computing(subject="t", body="b", options=["one"], defaults=["one"])
        )
    ),
    "subclass that computes assignees": Case(
        operator=subclass("HITLOperator", execute=computing(assigned_users=[{"id": "1", "name": "ada"}]))
    ),
    "subclass that computes the form": Case(
        operator=subclass("HITLOperator", execute=computing(params=params_dict(n=NULLABLE)))
    ),
    "subclass that adds a field": Case(operator=subclass("HITLOperator", __init__=adding_a_param)),
    "subclass that prefills a field": Case(
        {"params": {"n": Param(1, type="integer")}}, operator=subclass("HITLOperator", execute=prefilling)
    ),
    "subclass that serializes a field": Case(
        {"params": {"n": NULLABLE}},
        operator=subclass(
            "HITLOperator",
            serialized_params=property(lambda self: {"n": self.params.get_param("n").serialize()}),
        ),
    ),
    "subclass that retitles a field": Case(
        {"params": {"n": 1}},
        operator=subclass(
            "HITLOperator",
            serialized_params=property(
                lambda self: {
                    name: {**field, "schema": {"title": "Rows"}}
                    for name, field in parent(self).serialized_params.items()
                }
            ),
        ),
    ),
    "subclass that sets the options later": Case(
        {"options": []},
        operator=subclass(
            "HITLOperator",
            validate_options=lambda self: None,
            validate_chosen_options=lambda self, chosen: None,
            execute=computing(options=["a"]),
        ),
    ),
    "subclass that checks the values": Case(
        {"params": {"n": 1}},
        values={"n": 2},
        operator=subclass(
            "HITLOperator",
            validate_params_input=lambda self, params_input: parent(self).validate_params_input(params_input),
        ),
    ),
    "subclass that overrides skip": Case(
        operator=subclass("ApprovalOperator", skip=lambda self, ti, tasks: None), option="Reject"
    ),
    "subclass that overrides do_branch": Case(
        operator=subclass(
            "HITLBranchOperator",
            do_branch=lambda self, context, branches_to_execute: parent(self).do_branch(context, "two"),
        )
    ),
    "subclass that ignores fail_on_reject": Case(
        {"fail_on_reject": True},
        operator=subclass("ApprovalOperator", execute_complete=only_the_answer),
        option="Reject",
    ),
    "subclass that survives a timeout": Case(
        {"response_timeout": HOUR},
        operator=subclass(
            "ApprovalOperator",
            execute_complete=lambda self, context, event: (
                "late" if "error" in event else parent(self).execute_complete(context, event)
            ),
        ),
        option="timeout",
    ),
}
# On Airflow 3.2, the standard operators cannot defer with these options.
if HAS_SDK_SERDE and not HAS_AWAITING_INPUT:
    del CASES["options as keys"]


@pytest.mark.parametrize("name", CASES)
@needs_current_standard_provider
@pytest.mark.slow
def test_same_result_with_either_import(name):
    """The standard provider must accept the case, so that two failures do not count as agreement."""
    expected = observe(standard, CASES[name])
    assert "state" in expected, expected
    assert observe(ours, CASES[name]) == expected
