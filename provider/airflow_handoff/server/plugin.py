"""The ``airflow.plugins`` entry point. Every Airflow process loads it, so imports must stay light."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import jinja2
from airflow.configuration import conf
from airflow.plugins_manager import AirflowPlugin

from airflow_handoff._preloading import preload_workers
from airflow_handoff.compat.executors import is_scheduler, is_scheduler_with_local_executor
from airflow_handoff.server.middleware.dispatch import HandoffMiddleware

if TYPE_CHECKING:
    from starlette.types import Receive, Scope, Send


async def routes(scope: Scope, receive: Receive, send: Send) -> None:
    """Serve ``/handoff``. The application is built on the first request."""
    from airflow_handoff.server.api.rest import build_api_app

    await build_api_app()(scope, receive, send)


def _get_base_path() -> str:
    base_url = conf.get("api", "base_url", fallback="") or ""
    return urlsplit(base_url).path.rstrip("/") + "/handoff"


def _build_navigation() -> list[Any]:
    """Return the entry in Airflow's navigation; its icon has the number of open requests."""
    icon = f"{_get_base_path()}/badge.svg"
    entry = {"name": "Requests", "href": f"{_get_base_path()}/inbox", "icon": icon, "icon_dark_mode": icon}
    return [{**entry, "destination": "nav", "url_route": "handoff", "nav_top_level": True}]


def _build_answer_buttons() -> list[Any]:
    """Return the buttons that link a waiting task instance to its request page (Airflow 3.4+).

    Airflow fills in the placeholders, but leaves ``{REGION_ID}`` as is outside loops. There is therefore one
    button for tasks in loops and one for all others.
    """
    page_url = f"{_get_base_path()}/answer?"
    page_url += "dag_id={DAG_ID}&run_id={RUN_ID}&task_id={TASK_ID}&map_index={MAP_INDEX}"
    iteration_url = f"{page_url}&region_id={{REGION_ID}}&region_index={{REGION_INDEX}}"
    return [
        {
            "name": "Answer",
            "action_type": "link",
            "destination": "task_instance",
            "href": href,
            "icon": f"{_get_base_path()}/static/icon.svg",
            "applies_to": {"state": ["awaiting_input"], "in_loop": [in_loop]},
        }
        for href, in_loop in ((page_url, "false"), (iteration_url, "true"))
    ]


def callback_url(ti: Any, key: str, map_index: int = -1) -> str:
    """Return the URL for a callback: ``{{ macros.handoff.callback_url(ti, "paid") }}``.

    :param ti: a task instance of the same run, such as the template's own.
    :raises EnvironmentUnfit: if there is no ``[api] base_url``.
    """
    from airflow_handoff._airflow import apiserver
    from airflow_handoff.exceptions import EnvironmentUnfit
    from airflow_handoff.hitl.delivery import callback, links

    base_url = apiserver.get_base_url()
    if not base_url:
        raise EnvironmentUnfit("Callback URLs require [api] base_url. Set it on workers too.")
    return base_url.rstrip("/") + links.build_callback_path(
        callback.Address(ti.dag_id, ti.run_id, key, map_index)
    )


def callback_secret(ti: Any, key: str, map_index: int = -1) -> str:
    """Return the secret that signs a callback; logs and rendered templates mask it."""
    from airflow_handoff.compat import secrets
    from airflow_handoff.hitl.delivery import callback
    from airflow_handoff.hitl.delivery.token import LinkKeys

    address = callback.Address(ti.dag_id, ti.run_id, key, map_index)
    secret = callback.create_sender_secret(LinkKeys.parse(secrets.read_link_keys()), address)
    for part in (secret, secret.partition(".")[2]):
        secrets.mask_in_logs(part)
    return secret


@jinja2.pass_context
def result(context: Any, task_id: str, *path: str) -> Any:
    """Return the result of a request, or its keys. A reference in an f-string becomes a call of this."""
    from airflow_handoff._outputs.reading import ResultReader

    return ResultReader(context, task_id, path).read_for_template()


class HandoffPlugin(AirflowPlugin):
    """Registers Handoff's endpoints, middleware, UI links and template macros.

    It must not register a listener, because Airflow then rejects every Dag with ``end_from_trigger=True``.
    """

    name = "handoff"
    fastapi_apps: list[Any] = [{"name": "handoff", "url_prefix": "/handoff", "app": routes}]  # noqa: RUF012 - Airflow's way
    macros: list[Any] = [callback_url, callback_secret, result]  # noqa: RUF012 - Airflow's way
    external_views: list[Any] = _build_navigation()
    ui_actions: list[Any] = _build_answer_buttons()
    fastapi_root_middlewares: list[Any] = [  # noqa: RUF012 - Airflow's way
        {"name": "handoff", "middleware": HandoffMiddleware, "args": [], "kwargs": {}}
    ]

    @classmethod
    def on_load(cls, *args: Any, **kwargs: Any) -> None:
        """Extend a scheduler, and preload Handoff in it. It loads plugins before it forks its workers."""
        if is_scheduler():
            from airflow_handoff._airflow.requeue import wrap_scheduler

            wrap_scheduler()
        if is_scheduler_with_local_executor():
            preload_workers()
