"""Native Dags. ``dag`` and ``task`` resemble Airflow's decorators, but do not require Airflow."""

from __future__ import annotations

import datetime
import functools
import json
import os
import sys

from airflow_handoff_sdk import fragments, options, tasks
from airflow_handoff_sdk.binding import pull_result
from airflow_handoff_sdk.errors import SdkError
from airflow_handoff_sdk.tasks import DAGS, ERROR_COLLECTORS, REGISTRY, Task

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Callable, Collection, Dict, Iterator, Sequence

    from airflow_handoff_sdk.context import Context

    Body = Dict[str, Any]
    Function = Callable[..., Any]

_SDK_DIRECTORY = os.path.dirname(__file__)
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
_TASK_OPTIONS = {**options.TASK, "inlets": ("inlets", "assets"), "outlets": ("outlets", "assets")}
#: The stack of Dags that are being defined.
_plan_stack: list[Plan] = []


class Asset:
    """An asset, identified by its name or URI."""

    def __init__(self, name: str) -> None:
        self.name = name


class Param:
    """A Dag param with a default value and a JSON schema."""

    def __init__(self, default: Any = None, description: str | None = None, **schema: Any) -> None:
        self.default = default
        self.description = description
        self.schema = schema


class Node:
    """A task in a Dag. As an argument it represents its result, and ``a >> b`` adds a dependency."""

    def __init__(self, plan: Plan, task_id: str, settings: Body) -> None:
        self.plan = plan
        self.task_id = task_id
        self.settings = settings
        self.upstream: list[str] = []
        self.bindings: list[Body] = []
        self.expanded: dict[str, Any] = {}
        self.role: Body = {}

    def __rshift__(self, other: Any) -> Any:
        for node in _to_nodes(other):
            node.add_upstream(self)
        return other

    def __rrshift__(self, others: Any) -> Node:
        for other in _to_nodes(others):
            self.add_upstream(other)
        return self

    def add_upstream(self, other: Node) -> None:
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
        for setup in _to_nodes(setups):
            self.add_upstream(setup.as_setup())
        return self

    def bind(self, name: str, value: Any) -> None:
        """Add an argument. If the value is a task, it becomes an upstream task."""
        if isinstance(value, (Node, NativeTask)):
            [node] = _to_nodes(value)
            self.add_upstream(node)
            self.bindings.append({"name": name, "kind": "xcom", "task_id": node.task_id})
        else:
            self.bindings.append({"name": name, "kind": "literal", "value": _check_json(name, value)})


class TaskGroup:
    """A task group: ``with TaskGroup("checks"):``."""

    def __init__(self, group_id: str) -> None:
        self.group_id = _check_id(group_id)

    def __enter__(self) -> TaskGroup:
        plan = _get_current_plan()
        plan.group = f"{plan.group}{self.group_id}."
        plan.groups.append(plan.group[:-1])
        return self

    def __exit__(self, *_: object) -> None:
        plan = _get_current_plan()
        plan.group = plan.group[: -len(self.group_id) - 1]


class NativeTask:
    """A decorated function. Each call adds a task to the Dag that is being defined."""

    def __init__(self, function: Function, task_id: str | None, retry_policy: Any, settings: Body) -> None:
        functools.update_wrapper(self, function)
        self.function = function
        self.retry_policy = retry_policy
        self.task_id = task_id or function.__name__
        self.settings = settings
        self.partial_kwargs: Body = {}

    def __call__(self, *args: Any, **kwargs: Any) -> Node:
        """Add a task to the Dag that is being defined."""
        return self._add_to_dag(args, {**self.partial_kwargs, **kwargs}, {})

    def _add_to_dag(self, args: Any, kwargs: Body, mapped_kwargs: Body) -> Node:
        import inspect

        plan = _get_current_plan()
        node = Node(plan, plan.allocate_task_id(self.task_id), self.settings)
        signature = inspect.signature(self.function)
        parameters = [
            parameter for name, parameter in signature.parameters.items() if name not in ("ctx", "context")
        ]
        try:
            arguments = (
                signature.replace(parameters=parameters).bind(*args, **kwargs, **mapped_kwargs).arguments
            )
        except TypeError as error:
            raise SdkError(f"{node.task_id}: {error}") from None
        for parameter in parameters:
            if parameter.kind is parameter.VAR_KEYWORD:
                arguments.update(arguments.pop(parameter.name, {}))
        for name, value in arguments.items():
            if name not in mapped_kwargs:
                node.bind(name, value)
        for name, items in mapped_kwargs.items():
            if isinstance(items, Node):
                node.add_upstream(items)
            elif not isinstance(items, (list, tuple, dict)):
                raise SdkError(f"{name}: expected a list to expand over")
            node.expanded[name] = items if isinstance(items, Node) else _check_json(name, items)
        plan.nodes[node.task_id] = node
        REGISTRY[plan.dag_id, node.task_id] = Task(
            plan.dag_id, node.task_id, self.function, self.retry_policy
        )
        return node

    def partial(self, **kwargs: Any) -> NativeTask:
        """Set the arguments that all instances of a mapped task share."""
        copy = NativeTask(self.function, self.task_id, self.retry_policy, self.settings)
        copy.partial_kwargs = {**self.partial_kwargs, **kwargs}
        return copy

    def override(self, task_id: str | None = None, **settings: Any) -> NativeTask:
        """Return the same function with other options."""
        merged = {**self.settings, **_serialize_options(settings, _TASK_OPTIONS)}
        copy = NativeTask(self.function, task_id or self.task_id, self.retry_policy, merged)
        copy.partial_kwargs = dict(self.partial_kwargs)
        return copy

    def expand(self, **kwargs: Any) -> Node:
        """Map the task over a list, or over the cross product of several lists."""
        if not kwargs:
            raise SdkError("expected a list to expand over")
        return self._add_to_dag((), self.partial_kwargs, kwargs)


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
    settings = _serialize_options(settings, _TASK_OPTIONS)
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
        def register_dag() -> Any:
            try:
                return Plan(name, schedule, timezone, params or {}, settings).define(function, location)
            except Exception as error:
                if not ERROR_COLLECTORS:
                    raise
                DAGS.pop(name, None)
                ERROR_COLLECTORS[-1][name] = SdkError(f"{location}: Dag {name}: {_format_traceback(error)}")
                return None

        return register_dag

    return decorate if function is None else decorate(function)


class Plan:
    """A Dag that this program defines."""

    def __init__(self, dag_id: str, schedule: Any, timezone: str, params: Body, settings: Body) -> None:
        if not isinstance(schedule, (str, datetime.timedelta, Asset, list, tuple, type(None))):
            raise TypeError(f"schedule: expected a cron expression, a timedelta or assets, got {schedule!r}")
        if isinstance(schedule, str) and len(schedule.split()) not in (5, 6, 7):
            prefix = f'invalid schedule "{schedule}": expected a cron expression or'
            _check_choice(fragments.schedule_presets(), schedule, prefix)
        self.dag_id = _check_id(dag_id)
        self.settings = _serialize_options(settings, options.DAG)
        #: The dates without an offset, which the coordinator interprets in the Dag's time zone.
        self.local_dates = [
            name
            for name in ("start_date", "end_date")
            if settings.get(name) and not _parse_datetime(settings[name]).tzinfo
        ]
        #: ``ApprovalOperator`` arguments by task ID.
        self.approvals: Body = {}
        self.location = ""
        self.schedule = schedule
        self.timezone = timezone
        self.params = {
            name: value if isinstance(value, Param) else Param(_check_json(name, value))
            for name, value in params.items()
        }
        self.nodes: dict[str, Node] = {}
        self.group = ""
        self.groups: list[str] = []

    def define(self, function: Function, location: str) -> Plan:
        """Call the function that adds the tasks, and register the Dag."""
        self.location = location
        _plan_stack.append(self)
        try:
            function()
        finally:
            _plan_stack.pop()
        self.check()
        if self.dag_id in DAGS:
            raise SdkError(f"duplicate Dag ID {self.dag_id}")
        DAGS[self.dag_id] = self
        return self

    def allocate_task_id(self, task_id: str) -> str:
        """Return an unused task ID. As in Airflow, repeated calls get a numeric suffix."""
        full_id = _check_id(self.group + task_id)
        candidate = full_id
        count = 0
        while candidate in self.nodes:
            count += 1
            candidate = f"{full_id}__{count}"
        return candidate

    def check(self) -> None:
        """Raise an error for dependency cycles and for conflicts between task and group IDs."""
        for shared_id in self.nodes.keys() & set(self.groups):
            raise SdkError(f"a task and a task group have the same ID {shared_id}")
        blocked = dict(self.nodes)
        while blocked:
            ready_ids = [
                task_id for task_id, node in blocked.items() if blocked.keys().isdisjoint(node.upstream)
            ]
            if not ready_ids:
                raise SdkError(f"a dependency cycle blocks these tasks: {', '.join(blocked)}")
            for task_id in ready_ids:
                del blocked[task_id]

    # -- while a task runs

    def get_param_defaults(self) -> Body:
        """Return the defaults of the params."""
        return {name: param.default for name, param in self.params.items()}

    def is_mapped(self, task_id: str) -> bool:
        """Return whether a task is mapped."""
        return task_id in self.nodes and bool(self.nodes[task_id].expanded)

    def get_mapped_arguments(self, context: Context, given: Collection[str] = ()) -> Body:
        """Return the mapped arguments of the current instance. The last list varies fastest.

        Without a map index, as in ``handoff run``, each argument that is not *given* gets its first item.
        """
        arguments = {}
        index = max(context.map_index, 0)
        node = self.nodes.get(context.task_id)
        for name, items in reversed(node.expanded.items() if node else ()):
            if context.map_index < 0 and name in given:
                continue
            if isinstance(items, Node):
                items = pull_result(context, items.task_id)
            index, position = divmod(index, len(items))
            arguments[name] = (list(items.items()) if isinstance(items, dict) else items)[position]
        return arguments

    def list_outlets(self, task_id: str) -> list[str]:
        """Return the names of the assets that a task updates."""
        return [asset["__var"]["name"] for asset in self.nodes[task_id].settings.get("outlets", ())]

    def list_downstream(self, task_id: str) -> list[str]:
        """Return the direct downstream tasks."""
        return [node.task_id for node in self.nodes.values() if task_id in node.upstream]

    def tasks_to_skip(self, task_id: str, chosen: Sequence[str]) -> list[str]:
        """Return the direct downstream tasks other than the chosen ones, their descendants and teardowns."""
        downstream_ids = self.list_downstream(task_id)
        unknown = sorted(set(chosen) - set(downstream_ids))
        if unknown:
            raise SdkError(
                f"cannot follow {unknown}: the direct downstream tasks of {task_id} are {downstream_ids}"
            )
        reached: set[str] = set()
        pending = list(chosen)
        while pending:
            other_id = pending.pop()
            if other_id not in reached:
                reached.add(other_id)
                pending += self.list_downstream(other_id)
        reached.update(other_id for other_id in downstream_ids if "is_teardown" in self.nodes[other_id].role)
        return [other_id for other_id in downstream_ids if other_id not in reached]

    # -- for the Dag processor

    def serialize(self, file: str, relative: str, queue: str) -> Body:
        """Return the Dag as Airflow stores it."""
        body: Body = {
            **self.settings,
            "dag_id": self.dag_id,
            "fileloc": file,
            "relative_fileloc": relative,
            "timezone": self.timezone,
            "timetable": self._serialize_timetable(),
            "edge_info": {},
            "dag_dependencies": list(self._serialize_dependencies()),
            "params": [
                [
                    name,
                    fragments.param(
                        _encode_value(param.default), param.description, _encode_value(param.schema)
                    ),
                ]
                for name, param in self.params.items()
            ],
            "tasks": [self._serialize_task(node, queue) for node in self.nodes.values()],
            "task_group": self._serialize_group(""),
        }
        return {"__version": 3, "dag": body}

    def _serialize_task(self, node: Node, queue: str) -> Body:
        task_options = {"queue": queue, **node.settings, **node.role}
        if task_options.get("wait_for_downstream"):
            task_options["depends_on_past"] = True  # as in BaseOperator
        if node.expanded:
            task_options = fragments.mapped_task(
                _encode_value(node.expanded), dict(map(_to_partial_kwarg, task_options.items()))
            )
        body = fragments.task(node.task_id, "PythonTask", sorted(self.list_downstream(node.task_id)))
        if node.bindings:
            body["_arg_bindings"] = node.bindings
        return {"__type": "operator", "__var": {**body, **task_options}}

    def _find_group_prefix(self, node_id: str) -> str:
        """Return the ID of the innermost group that contains a task or group, followed by a dot."""
        return max((f"{group}." for group in self.groups if node_id.startswith(f"{group}.")), default="")

    def _serialize_group(self, group_id: str) -> Body:
        def is_child(child_id: str) -> bool:
            return self._find_group_prefix(child_id)[:-1] == group_id

        children: Body = {task_id: ["operator", task_id] for task_id in self.nodes if is_child(task_id)}
        for child_id in self.groups:
            if is_child(child_id):
                children[child_id] = ["taskgroup", self._serialize_group(child_id)]
        # Airflow adds the prefix again.
        return fragments.task_group(group_id[len(self._find_group_prefix(group_id)) :] or None, children)

    def _list_scheduling_assets(self) -> list[Asset]:
        if isinstance(self.schedule, Asset):
            return [self.schedule]
        return list(self.schedule) if isinstance(self.schedule, (list, tuple)) else []

    def _serialize_timetable(self) -> Body:
        if isinstance(self.schedule, (Asset, list, tuple)):
            return fragments.asset_timetable(
                [fragments.asset_condition(asset.name) for asset in self._list_scheduling_assets()]
            )
        if isinstance(self.schedule, datetime.timedelta):
            return fragments.delta_timetable(self.schedule.total_seconds())
        presets = {
            None: fragments.null_timetable,
            "@once": fragments.once_timetable,
            "@continuous": fragments.continuous_timetable,
        }
        if self.schedule in presets:
            return presets[self.schedule]()
        return fragments.cron_timetable(self.schedule, self.timezone)

    def _serialize_dependencies(self) -> Iterator[Body]:
        """Yield the edges of Airflow's asset graph."""
        edges = [("asset", self.dag_id, asset.name) for asset in self._list_scheduling_assets()]
        edges += [
            (self.dag_id, "asset", name) for task_id in self.nodes for name in self.list_outlets(task_id)
        ]
        for source, target, name in edges:
            yield fragments.dependency(source, target, name, json.dumps({"name": name, "uri": name}))


def build_parsing_result(file: str, relative: str) -> Body:
    """Return the parsing result for all Dags in this process."""
    # The coordinator passes the queue that is routed to it.
    queue = os.environ.get("AIRFLOW_HANDOFF_QUEUE", "python")
    dags = [
        {
            "data": plan.serialize(file, relative, queue),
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


def answer_parse_request(request: Body, load_error: BaseException | None) -> Body:
    """Reply to the Dag processor.

    :param load_error: the error from loading the file, which the Airflow UI shows as an import error.
    """
    file = request["file"]
    relative = os.path.relpath(file, request["bundle_path"])
    try:
        if load_error is not None:
            raise load_error
        return build_parsing_result(file, relative)
    except BaseException as error:
        return {
            "type": "DagFileParsingResult",
            "fileloc": file,
            "serialized_dags": [],
            "import_errors": {relative: _format_traceback(error)},
        }


def _format_traceback(error: BaseException) -> str:
    import traceback

    trace = error.__traceback__
    while trace and trace.tb_frame.f_code.co_filename.startswith(_SDK_DIRECTORY):
        trace = trace.tb_next  # start in the user's code
    return "".join(traceback.format_exception(type(error), error, trace))


def _get_current_plan() -> Plan:
    if not _plan_stack:
        raise SdkError("tasks must be called in a @dag function; for a stub, use @task(dag_id, task_id)")
    return _plan_stack[-1]


def _to_nodes(value: Any) -> Sequence[Node]:
    """Return one or more tasks as a list."""
    nodes = value if isinstance(value, (list, tuple)) else [value]
    for node in nodes:
        if not isinstance(node, Node):
            name = getattr(node, "task_id", repr(node))
            raise SdkError(f"{name} is not a task of the Dag; if it is a task function, call it")
    return nodes


def _check_json(name: str, value: Any) -> Any:
    from airflow_handoff_sdk.jsonsafe import check

    return check(value, name)


def _serialize_options(settings: Body, known_options: dict[str, tuple[str, str]]) -> Body:
    """Return options as Airflow stores them."""
    serialized = {}
    for name, value in settings.items():
        if name not in known_options:
            import difflib

            similar_names = difflib.get_close_matches(name, known_options, 1)
            hint = f"; did you mean {similar_names[0]}?" if similar_names else ""
            raise TypeError(f"unknown option {name!r}{hint}")
        key, kind = known_options[name]
        if value is not None:
            serialized[key] = _serialize_option(name, kind, value)
    return serialized


def _parse_datetime(value: Any) -> Any:
    """Parse a string as a datetime. Anything else, including an invalid string, is returned unchanged."""
    try:
        return (
            datetime.datetime.fromisoformat(value.replace("Z", "+00:00")) if isinstance(value, str) else value
        )
    except ValueError:
        return value


def _serialize_option(name: str, kind: str, value: Any) -> Any:
    if kind == "moment":
        value = _parse_datetime(value)
    expected, types = _KINDS[kind]
    if not isinstance(value, types):
        raise TypeError(f"{name}: expected {expected}, got {value!r}")
    if kind == "moment":
        return value.replace(tzinfo=value.tzinfo or datetime.timezone.utc).timestamp()
    if isinstance(value, datetime.timedelta):
        return value.total_seconds()
    if kind == "assets":
        return [fragments.asset(getattr(asset, "name", asset)) for asset in value]
    if name == "trigger_rule":
        _check_choice(fragments.trigger_rules(), value, f'invalid trigger_rule "{value}": expected')
    return list(value) if kind == "texts" else value


def _check_choice(choices: Sequence[str], value: str, prefix: str) -> None:
    if value not in choices:
        raise SdkError(f"{prefix} one of {', '.join(choices)}")


def _check_id(name: str) -> str:
    if not name or not all(character.isalnum() or character in "_.-" for character in name):
        raise SdkError(f'invalid ID "{name}": use only letters, digits, dashes, dots and underscores')
    return name


def _to_partial_kwarg(option: tuple[str, Any]) -> tuple[str, Any]:
    """Convert an option for ``partial_kwargs``, which uses the operator's argument names and types."""
    name, value = option
    if name in ("execution_timeout", "retry_delay", "max_retry_delay"):
        return name, {"__type": "timedelta", "__var": value}
    return name.lstrip("_"), value


def _encode_value(value: Any) -> Any:
    """Convert a value to Airflow's Dag serialization format, in which every dict is tagged."""
    if isinstance(value, Node):
        return fragments.xcom_reference(value.task_id)
    if isinstance(value, dict):
        return {"__type": "dict", "__var": {key: _encode_value(item) for key, item in value.items()}}
    return [_encode_value(item) for item in value] if isinstance(value, (list, tuple)) else value


def branch(function: Any = None, **settings: Any) -> Any:
    """Define a branching task, which returns the ID or IDs of the direct downstream tasks to run."""
    if function is None:
        return lambda function: branch(function, **settings)

    @functools.wraps(function)
    def choose(*args: Any, **kwargs: Any) -> Any:
        from airflow_handoff_sdk.context import current_context

        chosen = function(*args, **kwargs)
        current_context().follow(*([chosen] if isinstance(chosen, str) else chosen or []))
        return chosen

    return task(choose, **settings)


task.branch = branch  # type: ignore[attr-defined]
