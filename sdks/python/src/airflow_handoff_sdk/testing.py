"""Unit testing of task functions, without Airflow."""

from __future__ import annotations

from typing import Any, Dict, Mapping

from airflow_handoff_sdk.binding import bind
from airflow_handoff_sdk.context import Context, _context_stack
from airflow_handoff_sdk.errors import SdkError, supervisor_error
from airflow_handoff_sdk.jsonsafe import revive, serialize
from airflow_handoff_sdk.msgpack import packb, unpackb

Body = Dict[str, Any]

_STORES = {"XCom": "XCOM", "Variable": "VARIABLE", "TaskStateStore": "TASK_STORE", "Connection": "CONNECTION"}


class TestContext(Context):
    """A context with given inputs. Pass it to a task function, or use :meth:`run`.

    Values are encoded and decoded as in a real run. XComs, variables and task state that the function writes
    can be read back from the context. Other operations raise :class:`SdkError`. The Dag, task and run IDs are
    ``test``.

    :param params: the params, which are also the run's ``conf``.
    :param xcoms: return values by task ID, and other XComs by ``(task_id, key)``.
    :param connections: the fields of each connection, by connection ID.
    """

    __test__ = False  # pytest must not collect this class

    def __init__(
        self,
        *,
        params: Mapping[str, Any] | None = None,
        xcoms: Mapping[Any, Any] | None = None,
        variables: Mapping[str, str] | None = None,
        connections: Mapping[str, Body] | None = None,
    ) -> None:
        client: Any = _MemoryClient()
        for source, value in (xcoms or {}).items():
            task_id, key = (source, "return_value") if isinstance(source, str) else source
            client.replies["XCOM", task_id, key] = packb({"value": serialize(value)})
        for key, value in (variables or {}).items():
            client.replies["VARIABLE", None, key] = packb({"value": value})
        for key, fields in (connections or {}).items():
            client.replies["CONNECTION", None, key] = packb(
                {"conn_id": key, "conn_type": "generic", **fields}
            )
        startup: Any = {
            "ti": {"id": "test", "dag_id": "test", "task_id": "test", "run_id": "test", "try_number": 1},
            "ti_context": {"dag_run": {"conf": dict(params or {})}},
        }
        super().__init__(client, startup)

    @property
    def params(self) -> Body:
        """The params that the test provided."""
        return self.conf

    def run(self, task: Any, /, **arguments: Any) -> Any:
        """Call a task with this context and return its result as a downstream task would read it.

        Arguments are converted to their annotations, and ``current_context()`` works during the call.
        """
        function = getattr(task, "function", task)
        _context_stack.append(self)
        try:
            return revive(serialize(function(**bind(function, self, revive(serialize(arguments))))))
        finally:
            _context_stack.pop()


class _MemoryClient:
    def __init__(self) -> None:
        self.replies: dict[tuple[str, Any, Any], bytes] = {}

    def request(self, body: Body) -> Any:
        name = body["type"]
        if name in ("MaskSecret", "SetRenderedMapIndex", "UpdateDagRunNote"):
            return {}
        verb = "Delete" if name.startswith("Delete") else name[:3]
        store = _STORES.get(name[len(verb) :])
        if store is None:
            raise SdkError(f"TestContext does not support {name}; use `handoff run` or `handoff test`")
        slot = (store, body.get("task_id"), body.get("key", body.get("conn_id")))
        if verb == "Delete":
            self.replies.pop(slot, None)
        elif verb != "Get":
            self.replies[slot] = packb({"value": body["value"]})
        elif slot in self.replies:
            return unpackb(self.replies[slot])
        elif store != "XCOM":
            raise supervisor_error({"error": f"{store}_NOT_FOUND", "detail": {"key": slot[2]}}, name)
        return {}
