"""Airflow's private classes that the API server's annotations name. Import them under ``TYPE_CHECKING``."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from airflow.api_fastapi.auth.managers.models.base_user import BaseUser as BaseUser
    from airflow.models.log import Log as Log
