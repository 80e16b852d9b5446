"""The script that confines Airflow's versions and private APIs."""

from __future__ import annotations

import pytest
from scripts.check_seams import find_violations


@pytest.mark.parametrize(
    "source",
    [
        "from airflow import __version__",
        "import airflow\nnew = airflow.__version__ > '3.2'",
        "from airflow.version import version",
        "from airflow.providers.standard.version_compat import AIRFLOW_V_3_1_PLUS",
        "from airflow.models import TaskInstance",
        "from airflow.models.hitl import HITLDetail",
        "from airflow.sdk.execution_time import task_runner",
        "from airflow.sdk.execution_time.comms import SetXCom",
        "def late():\n    from airflow.utils.session import create_session",
        "from airflow.api_fastapi.app import create_app",
        "import importlib\nimportlib.import_module('airflow.models.hitl')",
        "from importlib import metadata\nmetadata.version('apache-airflow')",
        "import airflow.jobs.job",
        "from airflow import settings",
        "from airflow.something_new import thing",
        "from airflow.sdk import definitions",
        "import airflow\ngetattr(airflow, '__version__')",
        "import sys\nsys.modules['airflow'].__version__",
        "AIRFLOW_V_3_2_PLUS = True\nif AIRFLOW_V_3_2_PLUS: pass",
    ],
)
def test_script_detects_private_access(source):
    """Covers dynamic imports, new private paths and indirect version checks."""
    assert list(find_violations(source))


@pytest.mark.parametrize(
    "source",
    [
        "from airflow.sdk import BaseOperator, Param, Context",
        "from airflow.triggers.base import BaseTrigger, TriggerEvent",
        "from airflow.plugins_manager import AirflowPlugin",
        "from airflow.configuration import conf",
        "from airflow_handoff import __version__",
        "from airflow_handoff.compat.versions import HAS_AWAITING_INPUT",
        "import importlib\nimportlib.import_module('airflow_handoff.client.cli')",
    ],
)
def test_script_allows_public_access(source):
    """Documented paths and feature flags are allowed everywhere."""
    assert list(find_violations(source)) == []
