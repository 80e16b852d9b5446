"""Run Airflow tasks in any Python 3.8+ environment, without installing Airflow in it.

Names are imported lazily, so that a task process loads only the modules that it uses.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from airflow_handoff_sdk.approvals import approval as approval
    from airflow_handoff_sdk.context import Context as Context
    from airflow_handoff_sdk.context import current_context as current_context
    from airflow_handoff_sdk.dags import Asset as Asset
    from airflow_handoff_sdk.dags import Param as Param
    from airflow_handoff_sdk.dags import TaskGroup as TaskGroup
    from airflow_handoff_sdk.dags import dag as dag
    from airflow_handoff_sdk.dags import task as task
    from airflow_handoff_sdk.errors import ApiServerError as ApiServerError
    from airflow_handoff_sdk.errors import BindingError as BindingError
    from airflow_handoff_sdk.errors import ConnectionLost as ConnectionLost
    from airflow_handoff_sdk.errors import HumanTimeout as HumanTimeout
    from airflow_handoff_sdk.errors import NotFound as NotFound
    from airflow_handoff_sdk.errors import NotJsonSafe as NotJsonSafe
    from airflow_handoff_sdk.errors import SdkError as SdkError
    from airflow_handoff_sdk.errors import SupervisorError as SupervisorError
    from airflow_handoff_sdk.errors import TriggerFailed as TriggerFailed
    from airflow_handoff_sdk.human import Answer as Answer
    from airflow_handoff_sdk.human import ask_human as ask_human
    from airflow_handoff_sdk.outcomes import Fail as Fail
    from airflow_handoff_sdk.outcomes import Retry as Retry
    from airflow_handoff_sdk.outcomes import Skip as Skip
    from airflow_handoff_sdk.outcomes import defer as defer
    from airflow_handoff_sdk.outcomes import reschedule as reschedule
    from airflow_handoff_sdk.tasks import Task as Task
    from airflow_handoff_sdk.testing import TestContext as TestContext

__version__ = "0.7.0"

_MODULES = {
    "approvals": ("approval",),
    "context": ("Context", "current_context"),
    "dags": ("Asset", "Param", "TaskGroup", "dag", "task"),
    "errors": (
        "ApiServerError", "BindingError", "ConnectionLost", "HumanTimeout", "NotFound", "NotJsonSafe",
        "SdkError", "SupervisorError", "TriggerFailed",
    ),
    "human": ("Answer", "ask_human"),
    "outcomes": ("Fail", "Retry", "Skip", "defer", "reschedule"),
    "tasks": ("Task",),
    "testing": ("TestContext",),
}  # fmt: skip

__all__ = [
    "Answer", "ApiServerError", "Asset", "BindingError", "ConnectionLost", "Context", "Fail", "HumanTimeout",
    "NotFound", "NotJsonSafe", "Param", "Retry", "SdkError", "Skip", "SupervisorError", "Task", "TaskGroup",
    "TestContext", "TriggerFailed", "approval", "ask_human", "current_context", "dag", "defer", "reschedule",
    "task",
]  # fmt: skip


def __getattr__(name: str) -> object:
    for home, names in _MODULES.items():
        if name in names:
            module = __import__(f"{__name__}.{home}", fromlist=[name])
            value = getattr(module, name)
            globals()[name] = value
            return value
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
