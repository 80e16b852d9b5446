"""The registry of task functions."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Callable, Optional

    from airflow_handoff_sdk.context import Context

    Function = Callable[..., Any]
    RetryPolicy = Callable[[BaseException, Context], Optional[Exception]]

#: Every task that this process can run, by Dag and task id.
REGISTRY: dict[tuple[str, str], Task] = {}
#: The native Dags that this process defines, by ID.
DAGS: dict[str, Any] = {}
#: While the runner loads a program, the last item collects errors by Dag ID instead of raising them.
ERROR_COLLECTORS: list[dict[str, Exception]] = []


class Task:
    """A function that runs one task; calling it calls the function.

    :param retry_policy: called with the error and the context when the function fails. It returns
        ``Retry(...)`` or ``Fail(...)`` to decide, or ``None`` to leave the decision to Airflow.
    """

    def __init__(
        self, dag_id: str, task_id: str, function: Function, retry_policy: RetryPolicy | None = None
    ) -> None:
        self.dag_id = dag_id
        self.task_id = task_id
        self.function = function
        self.retry_policy = retry_policy
        self.resumes: dict[str, Function] = {}
        self.__doc__ = function.__doc__
        self.__name__ = getattr(function, "__name__", task_id)
        self.__wrapped__ = function

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Call the function itself, as a unit test does."""
        return self.function(*args, **kwargs)

    def resume(self, name: str) -> Callable[[Function], Function]:
        """Register the function that runs after a deferral with ``resume=name``.

        :param name: if the trigger fails, the function named ``"__fail__"`` receives ``error``. Without one,
            the try fails with :class:`~airflow_handoff_sdk.TriggerFailed`.
        """

        def register(function: Function) -> Function:
            if name in self.resumes:
                raise ValueError(f"task {self.dag_id}.{self.task_id} already has a resume function {name!r}")
            self.resumes[name] = function
            return function

        return register


def task(
    dag_id: str, task_id: str | None = None, *, retry_policy: RetryPolicy | None = None
) -> Callable[[Function], Task]:
    """Register a function as the body of a task.

    Parameters are bound by name to the arguments of the stub call; one called ``ctx`` or ``context`` gets
    the :class:`~airflow_handoff_sdk.Context`.

    :param task_id: defaults to the function's name.
    :param retry_policy: see :class:`Task`.
    :raises ValueError: if the task is already registered.
    """

    def register(function: Function) -> Task:
        registered_task = Task(dag_id, task_id or function.__name__, function, retry_policy)
        key = (registered_task.dag_id, registered_task.task_id)
        if key in REGISTRY:
            raise ValueError(f"task {key[0]}.{key[1]} is already registered")
        REGISTRY[key] = registered_task
        return registered_task

    return register


def group_tasks_by_dag() -> dict[str, list[str]]:
    """Return the task ids of each Dag, in the order of their registration."""
    task_ids: dict[str, list[str]] = {}
    for dag_id, task_id in REGISTRY:
        task_ids.setdefault(dag_id, []).append(task_id)
    return task_ids
