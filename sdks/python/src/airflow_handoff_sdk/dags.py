"""Native Dags. ``dag`` and ``task`` resemble Airflow's decorators, but do not require Airflow."""

from __future__ import annotations

import datetime
import functools
import json
import os
import sys

from airflow_handoff_sdk import options, stored, tasks
from airflow_handoff_sdk.binding import result_of
from airflow_handoff_sdk.errors import SdkError
from airflow_handoff_sdk.tasks import DAGS, ERROR_COLLECTORS, REGISTRY, Task

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Callable, Dict, Iterator, Sequence

    from airflow_handoff_sdk.context import Context

    Body = Dict[str, Any]
    Function = Callable[..., Any]

_HERE = os.path.dirname(__file__)
#: The description and accepted types of each kind of option.
_KINDS: dict[str, tuple[str, Any]] = {
    "text": ("a string", str),
    "texts": ("a list of strings", (list, tuple, set)),
    "flag": ("True or False", bool),
    "count": ("an integer", int),
    "number": ("a number", (int, float)),
    "duration": ("a timedelta, or a number of seconds", (datetime.timedelta, int, float)),
    "moment": ("a date such as 2026-12-24 or 2026-12-24T09:00:00Z", datetime.datetime),
    "assets": ("a list of assets", (list, tuple)),
}
_TASK = {**options.TASK, "inlets": ("inlets", "assets"), "outlets": ("outlets", "assets")}
#: The stack of Dags that are being defined.
_open: list[Plan] = []


class Asset:
    """An asset, identified by its name or URI."""

    def __init__(self, name: str) -> None:
        self.name = name


class Param:
    """A Dag param with a default value and a JSON schema."""

    def __init__(self, default: Any = None, description: str | None = None, **schema: Any) -> None:
        self.default, self.description, self.schema = default, description, schema


class Node:
    """A task in a Dag. As an argument it represents its result, and ``a >> b`` adds a dependency."""

    def __init__(self, plan: Plan, task_id: str, settings: Body) -> None:
        self.plan, self.task_id, self.settings = plan, task_id, settings
        self.upstream: list[str] = []
        self.bindings: list[Body] = []
        self.expanded: dict[str, Any] = {}
        self.role: Body = {}

    def __rshift__(self, other: Any) -> Any:
        for node in _nodes(other):
            node.behind(self)
        return other

    def __rrshift__(self, others: Any) -> Node:
        for other in _nodes(others):
            self.behind(other)
        return self

    def behind(self, other: Node) -> None:
        """Add an upstream task."""
        if other.plan is not self.plan:
            raise SdkError(f"{other.task_id} belongs to another Dag")
        if other.task_id not in self.upstream:
            self.upstream.append(other.task_id)

    def as_setup(self) -> Node:
        """Mark this as a setup task, which is cleared together with its downstream tasks."""
        self.role["is_setup"] = True
        return self

    def as_teardown(
        self, *, setups: Node | Sequence[Node] = (), on_failure_fail_dagrun: bool | None = None
    ) -> Node:
        """Mark this as the teardown of the setup tasks. It runs even if the tasks in between fail."""
        self.role.update(is_teardown=True, trigger_rule="all_done_setup_success")
        if on_failure_fail_dagrun is not None:
            self.role["on_failure_fail_dagrun"] = on_failure_fail_dagrun
        for setup in _nodes(setups):
            self.behind(setup.as_setup())
        return self

    def bind(self, name: str, value: Any) -> None:
        """Add an argument. If the value is a task, it becomes an upstream task."""
        if isinstance(value, (Node, NativeTask)):
            [node] = _nodes(value)
            self.behind(node)
            self.bindings.append({"name": name, "kind": "xcom", "task_id": node.task_id})
        else:
            self.bindings.append({"name": name, "kind": "literal", "value": _json(name, value)})


class TaskGroup:
    """A task group: ``with TaskGroup("checks"):``."""

    def __init__(self, group_id: str) -> None:
        self.group_id = _check_id(group_id)

    def __enter__(self) -> TaskGroup:
        plan = _plan()
        plan.group = f"{plan.group}{self.group_id}."
        plan.groups.append(plan.group[:-1])
        return self

    def __exit__(self, *_: object) -> None:
        plan = _plan()
        plan.group = plan.group[: -len(self.group_id) - 1]


class NativeTask:
    """A decorated function. Each call adds a task to the Dag that is being defined."""

    def __init__(self, function: Function, task_id: str | None, retry_policy: Any, settings: Body) -> None:
        functools.update_wrapper(self, function)
        self.function, self.retry_policy = function, retry_policy
        self.task_id = task_id or function.__name__
        self.settings, self.given = settings, {}  # type: Body, Body

    def __call__(self, *args: Any, **kwargs: Any) -> Node:
        """Add a task to the Dag that is being defined."""
        return self._called(args, {**self.given, **kwargs}, {})

    def _called(self, args: Any, kwargs: Body, lists: Body) -> Node:
        import inspect

        plan = _plan()
        node = Node(plan, plan.free_id(self.task_id), self.settings)
        signature = inspect.signature(self.function)
        data = [p for name, p in signature.parameters.items() if name not in ("ctx", "context")]
        try:
            given = signature.replace(parameters=data).bind(*args, **kwargs, **lists).arguments
        except TypeError as error:
            raise SdkError(f"{node.task_id}: {error}") from None
        for each in data:
            if each.kind is each.VAR_KEYWORD:
                given.update(given.pop(each.name, {}))
        for name, value in given.items():
            if name not in lists:
                node.bind(name, value)
        for name, items in lists.items():
            if isinstance(items, Node):
                node.behind(items)
            elif not isinstance(items, (list, tuple, dict)):
                raise SdkError(f"{name}: expected a list to expand over")
            node.expanded[name] = items if isinstance(items, Node) else _json(name, items)
        plan.nodes[node.task_id] = node
        REGISTRY[plan.dag_id, node.task_id] = Task(
            plan.dag_id, node.task_id, self.function, self.retry_policy
        )
        return node

    def partial(self, **kwargs: Any) -> NativeTask:
        """Set the arguments that all instances of a mapped task share."""
        made = NativeTask(self.function, self.task_id, self.retry_policy, self.settings)
        made.given = {**self.given, **kwargs}
        return made

    def override(self, task_id: str | None = None, **settings: Any) -> NativeTask:
        """Return the same function with other options."""
        merged = {**self.settings, **_checked(settings, _TASK)}
        made = NativeTask(self.function, task_id or self.task_id, self.retry_policy, merged)
        made.given = dict(self.given)
        return made

    def expand(self, **kwargs: Any) -> Node:
        """Map the task over a list, or over the cross product of several lists."""
        if not kwargs:
            raise SdkError("expected a list to expand over")
        return self._called((), self.given, kwargs)


def task(dag_id: Any = None, task_id: str | None = None, *, retry_policy: Any = None, **settings: Any) -> Any:
    """Define a task: use ``@task`` for a native Dag, and ``@task("dag", "task")`` to implement a stub.

    :param dag_id: the ID of a Dag that is defined outside this program.
    :param task_id: defaults to the function's name.
    :param retry_policy: see :class:`~airflow_handoff_sdk.Task`.
    :param settings: task options for a native Dag; see :mod:`airflow_handoff_sdk.options`.
    """
    if isinstance(dag_id, str):
        if settings:
            raise TypeError(f"{sorted(settings)} must be set in the file that defines the Dag")
        return tasks.task(dag_id, task_id, retry_policy=retry_policy)
    settings = _checked(settings, _TASK)
    if dag_id is None:
        return lambda function: NativeTask(function, task_id, retry_policy, settings)
    return NativeTask(dag_id, task_id, retry_policy, settings)


def dag(
    function: Any = None,
    *,
    dag_id: str | None = None,
    schedule: Any = None,
    timezone: str = "UTC",
    params: Body | None = None,
    **settings: Any,
) -> Any:
    """Define a native Dag from a function that calls its tasks. Calling the function registers the Dag.

    :param schedule: a cron expression, a preset, a timedelta, or one or more assets.
    :param settings: see :mod:`airflow_handoff_sdk.options`.
    """
    caller = sys._getframe(1)
    location = f"{caller.f_code.co_filename}:{caller.f_lineno}"

    def decorate(function: Function) -> Callable[[], Any]:
        name = function.__name__ if dag_id is None else dag_id

        @functools.wraps(function)
        def make() -> Any:
            try:
                return Plan(name, schedule, timezone, params or {}, settings).define(function, location)
            except Exception as error:
                if not ERROR_COLLECTORS:
                    raise
                DAGS.pop(name, None)
                ERROR_COLLECTORS[-1][name] = SdkError(f"{location}: Dag {name}: {_traceback(error)}")
                return None

        return make

    return decorate if function is None else decorate(function)


class Plan:
    """A Dag that this program defines."""

    def __init__(self, dag_id: str, schedule: Any, timezone: str, params: Body, settings: Body) -> None:
        if not isinstance(schedule, (str, datetime.timedelta, Asset, list, tuple, type(None))):
            raise TypeError(f"schedule: expected a cron expression, a timedelta or assets, got {schedule!r}")
        if isinstance(schedule, str) and len(schedule.split()) not in (5, 6, 7):
            prefix = f'invalid schedule "{schedule}": expected a cron expression or'
            _one_of(stored.presets(), schedule, prefix)
        self.dag_id, self.settings = _check_id(dag_id), _checked(settings, options.DAG)
        #: The dates without an offset, which the coordinator interprets in the Dag's time zone.
        self.local_dates = [
            name
            for name in ("start_date", "end_date")
            if settings.get(name) and not _datetime(settings[name]).tzinfo
        ]
        #: ``ApprovalOperator`` arguments by task ID.
        self.approvals: Body = {}
        self.location = ""
        self.schedule, self.timezone = schedule, timezone
        self.params = {k: v if isinstance(v, Param) else Param(_json(k, v)) for k, v in params.items()}
        self.nodes: dict[str, Node] = {}
        self.group, self.groups = "", []  # type: str, list[str]

    def define(self, function: Function, location: str) -> Plan:
        """Call the function that adds the tasks, and register the Dag."""
        self.location = location
        _open.append(self)
        try:
            function()
        finally:
            _open.pop()
        self.check()
        if self.dag_id in DAGS:
            raise SdkError(f"duplicate Dag ID {self.dag_id}")
        DAGS[self.dag_id] = self
        return self

    def free_id(self, task_id: str) -> str:
        """Return an unused task ID. As in Airflow, repeated calls get a numeric suffix."""
        full_id, count = _check_id(self.group + task_id), 0
        while (full_id if not count else f"{full_id}__{count}") in self.nodes:
            count += 1
        return full_id if not count else f"{full_id}__{count}"

    def check(self) -> None:
        """Raise an error for dependency cycles and for conflicts between task and group IDs."""
        for both in self.nodes.keys() & set(self.groups):
            raise SdkError(f"a task and a task group have the same ID {both}")
        left = dict.fromkeys(self.nodes)
        while free := next((each for each in left if not left.keys() & self.nodes[each].upstream), None):
            del left[free]
        if left:
            raise SdkError(f"a dependency cycle blocks these tasks: {', '.join(left)}")

    # -- while a task runs

    def defaults(self) -> Body:
        """Return the defaults of the params."""
        return {name: param.default for name, param in self.params.items()}

    def is_mapped(self, task_id: str) -> bool:
        """Return whether a task is mapped."""
        return task_id in self.nodes and bool(self.nodes[task_id].expanded)

    def item_of(self, context: Context) -> Body:
        """Return the mapped arguments of the current instance. The last list varies fastest."""
        found, index = {}, context.map_index
        node = self.nodes.get(context.task_id)
        for name, items in reversed(node.expanded.items() if node else ()):
            if isinstance(items, Node):
                items = result_of(context, items.task_id)
            index, at = divmod(index, len(items))
            found[name] = (list(items.items()) if isinstance(items, dict) else items)[at]
        return found

    def outlets_of(self, task_id: str) -> list[str]:
        """Return the names of the assets that a task updates."""
        return [asset["__var"]["name"] for asset in self.nodes[task_id].settings.get("outlets", ())]

    def behind(self, task_id: str) -> list[str]:
        """Return the direct downstream tasks."""
        return [node.task_id for node in self.nodes.values() if task_id in node.upstream]

    def tasks_to_skip(self, task_id: str, chosen: Sequence[str]) -> list[str]:
        """Return the direct downstream tasks other than the chosen ones, their descendants and teardowns."""
        known = self.behind(task_id)
        unknown = sorted(set(chosen) - set(known))
        if unknown:
            raise SdkError(f"cannot follow {unknown}: the direct downstream tasks of {task_id} are {known}")
        reached, waiting = set(), list(chosen)  # type: set[str], list[str]
        while waiting:
            each = waiting.pop()
            if each not in reached:
                reached.add(each)
                waiting += self.behind(each)
        reached.update(each for each in known if "is_teardown" in self.nodes[each].role)
        return [each for each in known if each not in reached]

    # -- for the Dag processor

    def serialized(self, file: str, relative: str, queue: str) -> Body:
        """Return the Dag as Airflow stores it."""
        body: Body = {
            **self.settings,
            "dag_id": self.dag_id, "fileloc": file, "relative_fileloc": relative, "timezone": self.timezone,
            "timetable": self._timetable(), "edge_info": {}, "dag_dependencies": list(self._dependencies()),
            "params": [
                [name, stored.param(_encoded(param.default), param.description, _encoded(param.schema))]
                for name, param in self.params.items()
            ],
            "tasks": [self._task(node, queue) for node in self.nodes.values()],
            "task_group": self._group(""),
        }  # fmt: skip
        return {"__version": 3, "dag": body}

    def _task(self, node: Node, queue: str) -> Body:
        chosen = {"queue": queue, **node.settings, **node.role}
        if chosen.get("wait_for_downstream"):
            chosen["depends_on_past"] = True  # as in BaseOperator
        if node.expanded:
            chosen = stored.mapped(_encoded(node.expanded), dict(map(_partial, chosen.items())))
        body = stored.task(node.task_id, "PythonTask", sorted(self.behind(node.task_id)))
        if node.bindings:
            body["_arg_bindings"] = node.bindings
        return {"__type": "operator", "__var": {**body, **chosen}}

    def _prefix(self, node_id: str) -> str:
        """Return the ID of the innermost group that contains a task or group, followed by a dot."""
        return max((f"{group}." for group in self.groups if node_id.startswith(f"{group}.")), default="")

    def _group(self, group_id: str) -> Body:
        def inside(other: str) -> bool:
            return self._prefix(other)[:-1] == group_id

        children: Body = {task_id: ["operator", task_id] for task_id in self.nodes if inside(task_id)}
        for other in self.groups:
            if inside(other):
                children[other] = ["taskgroup", self._group(other)]
        # Airflow adds the prefix again.
        return stored.group(group_id[len(self._prefix(group_id)) :] or None, children)

    def _assets(self) -> list[Asset]:
        if isinstance(self.schedule, Asset):
            return [self.schedule]
        return list(self.schedule) if isinstance(self.schedule, (list, tuple)) else []

    def _timetable(self) -> Body:
        if isinstance(self.schedule, (Asset, list, tuple)):
            return stored.updated([stored.awaited(asset.name) for asset in self._assets()])
        if isinstance(self.schedule, datetime.timedelta):
            return stored.every(self.schedule.total_seconds())
        presets = {None: stored.never, "@once": stored.once, "@continuous": stored.continuous}
        if self.schedule in presets:
            return presets[self.schedule]()
        return stored.cron(self.schedule, self.timezone)

    def _dependencies(self) -> Iterator[Body]:
        """Yield the edges of Airflow's asset graph."""
        edges = [("asset", self.dag_id, asset.name) for asset in self._assets()]
        edges += [(self.dag_id, "asset", name) for task_id in self.nodes for name in self.outlets_of(task_id)]
        for source, target, name in edges:
            yield stored.dependency(source, target, name, json.dumps({"name": name, "uri": name}))


def parsed(file: str, relative: str) -> Body:
    """Return the parsing result for all Dags in this process."""
    # The coordinator passes the queue that is routed to it.
    queue = os.environ.get("AIRFLOW_HANDOFF_QUEUE", "python")
    dags = [
        {
            "data": plan.serialized(file, relative, queue),
            "location": plan.location,
            "approvals": plan.approvals,
            "local_dates": plan.local_dates,
        }
        for plan in DAGS.values()
    ]
    result: Body = {"type": "DagFileParsingResult", "fileloc": file, "serialized_dags": dags}
    if ERROR_COLLECTORS and ERROR_COLLECTORS[-1]:
        result["import_errors"] = {relative: "\n".join(map(str, ERROR_COLLECTORS[-1].values()))}
    return result


def answer(request: Body, problem: BaseException | None) -> Body:
    """Reply to the Dag processor.

    :param problem: the error from loading the file, which the Airflow UI shows as an import error.
    """
    file = request["file"]
    relative = os.path.relpath(file, request["bundle_path"])
    try:
        if problem is not None:
            raise problem
        return parsed(file, relative)
    except BaseException as error:
        return {
            "type": "DagFileParsingResult", "fileloc": file, "serialized_dags": [],
            "import_errors": {relative: _traceback(error)},
        }  # fmt: skip


def _traceback(error: BaseException) -> str:
    import traceback

    trace = error.__traceback__
    while trace and trace.tb_frame.f_code.co_filename.startswith(_HERE):
        trace = trace.tb_next  # start in the user's code
    return "".join(traceback.format_exception(type(error), error, trace))


def _plan() -> Plan:
    if not _open:
        raise SdkError("tasks must be called in a @dag function; for a stub, use @task(dag_id, task_id)")
    return _open[-1]


def _nodes(value: Any) -> Sequence[Node]:
    """Return one or more tasks as a list."""
    found = value if isinstance(value, (list, tuple)) else [value]
    for each in found:
        if not isinstance(each, Node):
            name = getattr(each, "task_id", repr(each))
            raise SdkError(f"{name} is not a task of the Dag; if it is a task function, call it")
    return found


def _json(name: str, value: Any) -> Any:
    from airflow_handoff_sdk.jsonsafe import check

    return check(value, name)


def _checked(settings: Body, known: dict[str, tuple[str, str]]) -> Body:
    """Return options as Airflow stores them."""
    found = {}
    for name, value in settings.items():
        if name not in known:
            import difflib

            near = difflib.get_close_matches(name, known, 1)
            raise TypeError(f"unknown option {name!r}{f'; did you mean {near[0]}?' if near else ''}")
        key, kind = known[name]
        if value is not None:
            found[key] = _option(name, kind, value)
    return found


def _datetime(value: Any) -> Any:
    """Parse a string as a datetime. Anything else, including an invalid string, is returned unchanged."""
    try:
        return (
            datetime.datetime.fromisoformat(value.replace("Z", "+00:00")) if isinstance(value, str) else value
        )
    except ValueError:
        return value


def _option(name: str, kind: str, value: Any) -> Any:
    if kind == "moment":
        value = _datetime(value)
    expected, types = _KINDS[kind]
    if not isinstance(value, types):
        raise TypeError(f"{name}: expected {expected}, got {value!r}")
    if kind == "moment":
        return value.replace(tzinfo=value.tzinfo or datetime.timezone.utc).timestamp()
    if isinstance(value, datetime.timedelta):
        return value.total_seconds()
    if kind == "assets":
        return [stored.asset(getattr(asset, "name", asset)) for asset in value]
    if name == "trigger_rule":
        _one_of(stored.rules(), value, f'invalid trigger_rule "{value}": expected')
    return list(value) if kind == "texts" else value


def _one_of(known: Sequence[str], value: str, prefix: str) -> None:
    if value not in known:
        raise SdkError(f"{prefix} one of {', '.join(known)}")


def _check_id(name: str) -> str:
    if not name or not all(each.isalnum() or each in "_.-" for each in name):
        raise SdkError(f'invalid ID "{name}": use only letters, digits, dashes, dots and underscores')
    return name


def _partial(option: tuple[str, Any]) -> tuple[str, Any]:
    """Convert an option for ``partial_kwargs``, which uses the operator's argument names and types."""
    name, value = option
    if name in ("execution_timeout", "retry_delay", "max_retry_delay"):
        return name, {"__type": "timedelta", "__var": value}
    return name.lstrip("_"), value


def _encoded(value: Any) -> Any:
    """Convert a value to Airflow's Dag serialization format, in which every dict is tagged."""
    if isinstance(value, Node):
        return stored.result(value.task_id)
    if isinstance(value, dict):
        return {"__type": "dict", "__var": {key: _encoded(item) for key, item in value.items()}}
    return [_encoded(item) for item in value] if isinstance(value, (list, tuple)) else value


def branch(function: Any = None, **settings: Any) -> Any:
    """Define a branching task, which returns the ID or IDs of the direct downstream tasks to run."""
    if function is None:
        return lambda function: branch(function, **settings)

    @functools.wraps(function)
    def choose(*args: Any, **kwargs: Any) -> Any:
        from airflow_handoff_sdk.context import current_context

        found = function(*args, **kwargs)
        current_context().follow(*([found] if isinstance(found, str) else found or []))
        return found

    return task(choose, **settings)


task.branch = branch  # type: ignore[attr-defined]
