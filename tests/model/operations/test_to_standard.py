"""After ``handoff to-standard``, a request ends as with the standard provider alone, or was listed."""

from __future__ import annotations

import contextlib
import itertools
import random
from datetime import timedelta
from unittest import mock

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, Param
from click.testing import CliRunner

from airflow_handoff._store import answers
from airflow_handoff.compat.params import list_inherited_params
from airflow_handoff.operators import hitl as handoff
from airflow_handoff.server.middleware.dispatch import HandoffMiddleware
from airflow_handoff.server.services.removal import to_standard

PHASES = ("not started", "opening", "waiting", "paused", "answered", "answered while paused", "timed out")
MIGRATED_PHASES = ("waiting", "paused")
OPERATORS = ("ApprovalOperator", "HITLOperator", "HITLEntryOperator", "HITLBranchOperator")
FORMS = ({}, {"amount": Param(42.5, type="number"), "due": None}, {"comment": "none", "due": "2027-01-05"})
NUMBERS = itertools.count()


@contextlib.contextmanager
def disable_plugin():
    """Pass every request straight to Airflow."""

    async def forward(middleware, scope, receive, send):
        await middleware.app(scope, receive, send)

    with mock.patch.object(HandoffMiddleware, "__call__", forward):
        yield


class GeneratedRun:
    """A run of a Dag with one request. The same seed gives the same Dag and answer with either provider."""

    def __init__(self, airflow, provider, seed):
        self.airflow = airflow
        self.seed = seed
        self.dag_id = f"way_back_{next(NUMBERS):04}"
        self.path = f"/api/v2/dags/{self.dag_id}/dagRuns/R/taskInstances/ask"
        self.deploy(provider)
        body = {"dag_run_id": "R", "logical_date": None}
        assert airflow.call("rita", "POST", f"/api/v2/dags/{self.dag_id}/dagRuns", json=body).is_success

    def deploy(self, provider):
        self.airflow.deploy(lambda: self.build_dag(provider))

    def build_dag(self, provider):
        choose = random.Random(self.seed).choice
        operator = OPERATORS[self.seed % len(OPERATORS)]
        arguments = {"params": FORMS[self.seed % len(FORMS)], "defaults": choose([None, "Reject"])}
        if operator != "ApprovalOperator":
            arguments["options"] = ["Approve", "Reject"]
        user_id = self.airflow.user_ids["ada"] if self.airflow.auth_manager == "fab" else "ada"
        account = {"id": str(user_id), "name": "ada"}
        if assignee := choose([None, "ada", "ada", account]):
            arguments["assigned_users"] = [assignee if provider is handoff else account]
        with DAG(self.dag_id, params=choose([{}, {}, {"region": "EU"}])) as dag:
            ask = getattr(provider, operator)(
                task_id="ask", subject="Pay?", execution_timeout=timedelta(hours=1), **arguments
            )
            ask >> [EmptyOperator(task_id="Approve"), EmptyOperator(task_id="Reject")]
        return dag

    def answer(self, user):
        """Submit the form as Airflow shows it, and return the status."""
        path = f"{self.path}/-1/hitlDetails"
        fields = self.airflow.call("admin", "GET", path).json()["params"]
        values = {
            name: field["value"] if isinstance(field, dict) else field for name, field in fields.items()
        }
        body = {"chosen_options": ["Reject" if self.seed % 5 == 4 else "Approve"], "params_input": values}
        return self.airflow.call(user, "PATCH", path, json=body).status_code

    def set_paused(self, is_paused):
        self.airflow.call("admin", "PATCH", f"/api/v2/dags/{self.dag_id}", json={"is_paused": is_paused})

    def act_in_phase(self, phase, action):
        """Bring the request into a phase, and return the result of *action* there."""
        if phase == "opening":
            results = []

            def act_once():
                if not results and self.airflow.task_instance(self.dag_id, "ask").state == "running":
                    results.append(action())

            self.airflow.execute(self.airflow.schedule(self.dag_id)[0], before_call=act_once)
            return results[0]
        if phase != "not started":
            self.airflow.advance(self.dag_id)
        if "paused" in phase:
            self.set_paused(True)
        if "answered" in phase:
            assert self.answer("ada") == 200
        if phase == "timed out":
            self.airflow.clock.shift(timedelta(hours=2))
            self.airflow.schedule(self.dag_id)
        return action()

    def finish(self, ending):
        """Return the statuses of two users' answers, the states of the tasks, and the form values."""
        self.set_paused(False)
        self.airflow.advance(self.dag_id)
        statuses = [self.answer(user) for user in ("bob", "ada")] if ending == "answer" else []
        self.airflow.advance(self.dag_id)
        self.airflow.clock.shift(timedelta(hours=2))
        self.airflow.advance(self.dag_id)
        states = {ti.task_id: ti.state for ti in self.airflow.task_instances(self.dag_id)}
        row = self.airflow.call("admin", "GET", f"{self.path}/-1/hitlDetails").json()
        return statuses, states, row["params_input"]


def list_cases():
    """CI has each phase once. Only a migrated request depends on its Dag, so it gets more seeds."""
    yield from ((phase, seed) for seed, phase in enumerate(PHASES))
    yield from (
        pytest.param(MIGRATED_PHASES[seed % 2], seed, marks=pytest.mark.full) for seed in range(7, 23)
    )
    yield pytest.param("waiting", 26, marks=pytest.mark.compat)


@pytest.mark.parametrize(("phase", "seed"), list(list_cases()))
def test_request_finishes_without_handoff_or_is_listed(airflow, capfd, phase, seed):
    def migrate():
        # The requests of other tests must stay as they are.
        records = [record for record in answers.iter_active_tasks() if record.dag_id == run.dag_id]
        capfd.readouterr()
        with mock.patch.object(answers, "iter_active_tasks", return_value=records):
            exit_code = CliRunner().invoke(to_standard, ["--now"], catch_exceptions=False).exit_code
        return exit_code, capfd.readouterr().out

    ending = "timeout" if seed % 5 == 3 else "answer"
    with airflow.use_auth_manager("simple" if seed % 7 == 0 else "fab"):
        run = GeneratedRun(airflow, handoff, seed)
        exit_code, output = run.act_in_phase(phase, migrate)
        has_other_form = list_inherited_params(airflow.dags[run.dag_id])
        can_switch = phase == "not started" or (phase in MIGRATED_PHASES and not has_other_form)
        assert (exit_code, "not migrated" in output) == ((0, False) if can_switch else (1, True)), output
        if can_switch:
            run.deploy(standard)
            with disable_plugin():
                assert run.finish(ending) == GeneratedRun(airflow, standard, seed).finish(ending)
