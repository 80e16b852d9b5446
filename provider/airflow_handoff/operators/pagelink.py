"""The operator extra link to a task's request page."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Any

from airflow.sdk import BaseOperatorLink

from airflow_handoff.compat import comms, settings
from airflow_handoff.hitl.delivery.links import build_answer_page_url

if TYPE_CHECKING:
    from airflow.sdk import BaseOperator

__all__ = ["AnswerPageLink", "configured_base_url"]


class AnswerPageLink(BaseOperatorLink):
    """Links to the page on which a request is answered."""

    name = "Answer page"

    @property
    def xcom_key(self) -> str:
        """The XCom key under which Airflow stores the URL."""
        return "_link_handoff_answer_page"

    def get_link(self, operator: BaseOperator, *, ti_key: Any) -> str:
        """Return the URL, or an empty string if ``[api] base_url`` is not set.

        :param ti_key: The task instance or its key.
        """
        base_url = settings.read_airflow_option("api", "base_url")
        if not base_url:
            return ""
        return build_answer_page_url(
            base_url,
            dag_id=ti_key.dag_id,
            run_id=ti_key.run_id,
            task_id=ti_key.task_id,
            map_index=comms.get_map_index(ti_key),
            iteration=comms.get_iteration(ti_key),
        )


def skip_pushing_link(task: BaseOperator) -> None:
    """Keep Airflow from pushing the link again when this process ends. The XCom survives a suspension.

    :param task: The task runner's own copy of the task.
    """
    if isinstance(type(task).operator_extra_links, Collection):  # A subclass may have made it a property.
        links = task.operator_extra_links
        task.operator_extra_links = tuple(link for link in links if type(link) is not AnswerPageLink)


def configured_base_url() -> str:
    """Return ``[api] base_url``.

    :raises ValueError: If it is not set.
    """
    url = settings.read_airflow_option("api", "base_url")
    if not url:
        raise ValueError("Not able to retrieve base_url: pass one or set [api] base_url.")
    return url
