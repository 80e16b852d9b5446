"""The result type for deployment checks."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

Level = Literal["ok", "warning", "error"]
UPGRADE_ADVICE = "upgrade Handoff, or use a supported Airflow version"
START_CHECK_REMEDY = (
    "install this version of Handoff on that server, start it as `airflow api-server --apps all`, and leave "
    "[handoff] start_check on. On a managed service, check that the installation succeeded, and ask the "
    "vendor whether that server loads plugins"
)


@dataclass(frozen=True)
class DoctorFinding:
    """
    The result of one check.

    :param check: A stable code for this kind of result.
    :param level: The severity. ``error`` means that something does not work.
    :param subject: The object that was checked, as named in the configuration.
    :param said: A description of the result.
    :param advice: The suggested fix, if any.
    """

    check: str
    level: Level
    subject: str
    said: str
    advice: str = ""
