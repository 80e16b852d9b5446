"""A deployment with two teams."""

from __future__ import annotations

import json

from dev.stack import Stack


class TwoTeams(Stack):
    """Team ``a`` owns the Dags."""

    def _migrate(self):
        super()._migrate()
        self.env["AIRFLOW__CORE__MULTI_TEAM"] = "True"
        for team in ("team-a", "team-b"):
            self.airflow("teams", "create", team)
        [bundle] = json.loads(self.env[name := "AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST"])
        self.env[name] = json.dumps([bundle | {"team_name": "team-a"}])
