"""Build links to the Airflow UI that preselect options and prefill the form of a request."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from airflow_handoff.compat import comms
from airflow_handoff.hitl.delivery.links import build_required_actions_url
from airflow_handoff.operators.pagelink import configured_base_url

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol
    from airflow_handoff.hitl.question import FormField


class Operator(Protocol):
    """What this module needs from a ``HITLOperator``."""

    options: Sequence[str]
    form: dict[str, FormField]

    @property
    def serialized_params(self) -> Mapping[str, Any]:
        """The form as Airflow stores it."""


def build_prefilled_link(
    task: Operator,
    task_instance: RuntimeTaskInstanceProtocol,
    base_url: str | None,
    options: str | Sequence[str] | None,
    fields: Mapping[str, Any],
) -> str:
    """Return the URL of the request of *task_instance*.

    :raises ValueError: If an option or field is unknown, or there is no base URL.
    """
    chosen = [options] if isinstance(options, str) else list(options or ())
    if unknown := [option for option in chosen if option not in task.options]:
        raise ValueError(f"options {unknown!r} are not valid options. Expected: {list(task.options)!r}.")
    if unknown := [name for name in fields if name not in task.serialized_params]:
        raise ValueError(f"params {unknown!r} are not valid params. Expected: {list(task.form)!r}.")
    return build_required_actions_url(
        base_url or configured_base_url(),
        dag_id=task_instance.dag_id,
        run_id=task_instance.run_id,
        task_id=task_instance.task_id,
        map_index=-1 if task_instance.map_index is None else task_instance.map_index,
        options=chosen,
        params_input=fields,
        region=comms.build_region_params(task_instance),
    )
