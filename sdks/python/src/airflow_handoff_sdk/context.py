"""The task context, which gives a task access to Airflow."""

from __future__ import annotations

import logging

from airflow_handoff_sdk import requests
from airflow_handoff_sdk.errors import ApiServerError, NotFound, SdkError
from airflow_handoff_sdk.jsonsafe import check, revive, serialize
from airflow_handoff_sdk.replay import Replay

TYPE_CHECKING = False
if TYPE_CHECKING:
    from datetime import datetime
    from typing import Any, Dict, Mapping, Sequence

    from airflow_handoff_sdk.client import Client
    from airflow_handoff_sdk.outcomes import Duration
    from airflow_handoff_sdk.replies import AssetEventResponse, AssetResult, StartupDetails

    Body = Dict[str, Any]

UNSET = requests.UNSET
#: The virtual XCom through which Handoff provides the params of a Python Dag.
PARAMS_KEY = "handoff_params"
_context_stack: list[Context] = []


def current_context() -> Context:
    """Return the context of the task that this process runs.

    :raises SdkError: outside a task.
    """
    if not _context_stack:
        raise SdkError("no task is running: call this from a task function, or use TestContext.run")
    return _context_stack[-1]


class Context:
    """The running task instance.

    :param startup: the body of ``StartupDetails``, available as :attr:`startup`.
    """

    def __init__(self, client: Client, startup: StartupDetails) -> None:
        self.client = client
        self.startup = startup
        ti = startup["ti"]
        ti_context = startup["ti_context"]
        self.ti_id: str = ti["id"]
        self.dag_id: str = ti["dag_id"]
        self.task_id: str = ti["task_id"]
        self.run_id: str = ti["run_id"]
        self.try_number: int = ti["try_number"]
        self.map_index: int = ti.get("map_index", -1)
        #: The task instance's ``max_tries``.
        self.max_tries: int = ti_context.get("max_tries", 0)
        #: Whether the task is retried if this try fails.
        self.should_retry: bool = bool(ti_context.get("should_retry"))
        self.reschedule_count: int = ti_context.get("task_reschedule_count") or 0
        self.dag_run: Mapping[str, Any] = ti_context["dag_run"]
        self.next_method: str | None = ti_context.get("next_method")
        self.next_kwargs: Any = ti_context.get("next_kwargs")
        self.replay = Replay(self.next_method, self.next_kwargs)
        if self.replay.asking_function is not None:
            self.next_method, self.next_kwargs = self.replay.asking_function
        self.map_index_label: str | None = None
        #: The Dag, if this program defines it.
        self.dag: Any = None
        self._params: Body | None = None
        self._skipped: set[str] = set()
        self.xcom = XComs(self)
        self.variables = Variables(self)
        self.assets = Assets(self)

    @property
    def conf(self) -> Body:
        """The configuration that the run was triggered with."""
        return self.dag_run.get("conf") or {}

    @property
    def params(self) -> Body:
        """The task's params: the values that the run was triggered with, or the defaults.

        A stub task gets them from Handoff's API server plugin. Without it, only the run's ``conf`` is known.
        """
        if self.dag is None:
            if self._params is None:
                self._params = self._fetch_params()
            return self._params
        defaults = self.dag.get_param_defaults()
        return {**defaults, **{name: value for name, value in self.conf.items() if name in defaults}}

    def _fetch_params(self) -> Body:
        xcom = self.xcom.pull(key=PARAMS_KEY, map_index=-1)
        if xcom is not None:
            return xcom["params"]  # type: ignore[no-any-return]
        logging.getLogger("airflow_handoff_sdk").warning(
            "The defaults of params are unavailable without Handoff on the API server. Using the run's conf."
        )
        return self.conf

    def follow(self, *task_ids: str) -> None:
        """Skip the direct downstream tasks in a native Dag, except these, their descendants and teardowns."""
        if self.dag is None:
            raise SdkError("this program does not define the Dag; use skip_downstream")
        skipped = self.dag.tasks_to_skip(self.task_id, task_ids)
        if skipped:
            self.skip_downstream(skipped)

    @property
    def logical_date(self) -> datetime | None:
        """The run's logical date, or ``None``."""
        return self.dag_run.get("logical_date")

    @property
    def state(self) -> TaskStore:
        """The state store, whose values persist across the tries of this task instance."""
        return TaskStore(self)

    def asset_state(self, *, name: str | None = None, uri: str | None = None) -> AssetStore:
        """Return the state store of an asset, identified by name or URI."""
        return AssetStore(self, name, uri)

    def request(self, body: Body) -> Body:
        """Send any request of :mod:`airflow_handoff_sdk.requests` and return the body of the reply."""
        return self.client.request(body)

    def connection(self, conn_id: str) -> Connection:
        """Return a connection.

        :raises NotFound: if it does not exist.
        """
        return Connection(self.request(requests.GetConnection(conn_id=conn_id)))

    def mask_secret(self, value: Any) -> None:
        """Mask a value in the rest of the task log."""
        self.request(requests.MaskSecret(value=value))

    def set_map_index_label(self, label: str) -> None:
        """Set the label of this mapped task instance in the Airflow UI."""
        self.request(requests.SetRenderedMapIndex(rendered_map_index=label))
        self.map_index_label = label

    def set_run_note(self, note: str) -> None:
        """Set the note of this Dag run, or remove it if ``note`` is empty.

        :raises SupervisorError: before Airflow 3.4.
        """
        self.request(requests.UpdateDagRunNote(ti_id=self.ti_id, note=note))

    def skip_downstream(self, tasks: Sequence[str | tuple[str, int]]) -> None:
        """Skip downstream tasks, given as IDs or as ``(id, map_index)``.

        In a native Dag, direct downstream tasks that are given as IDs stay skipped if they are cleared.
        """
        tasks = list(tasks)
        if self.dag is not None:
            # The scheduler checks this XCom when a downstream task is cleared.
            self._skipped.update(task for task in tasks if isinstance(task, str))
            followed = [task for task in self.dag.list_downstream(self.task_id) if task not in self._skipped]
            self.xcom.push("skipmixin_key", {"skipped": sorted(self._skipped), "followed": followed})
        self.request(
            requests.SkipDownstreamTasks(
                tasks=[task if isinstance(task, str) else list(task) for task in tasks]
            )
        )


class Connection:
    """An Airflow connection. :attr:`extra` is a string, which :meth:`extra_json` parses."""

    def __init__(self, body: Body) -> None:
        self.conn_id: str = body["conn_id"]
        self.conn_type: str = body["conn_type"]
        self.host: str | None = body.get("host")
        self.schema: str | None = body.get("schema")
        self.login: str | None = body.get("login")
        self.password: str | None = body.get("password")
        self.port: int | None = body.get("port")
        self.extra: str | None = body.get("extra")

    def extra_json(self) -> Body:
        """Parse the extra field as JSON. An empty field yields ``{}``."""
        import json

        return json.loads(self.extra) if self.extra else {}

    def __repr__(self) -> str:
        return f"Connection({self.conn_id!r}, {self.conn_type!r})"


class XComs:
    """Access to XComs."""

    def __init__(self, context: Context) -> None:
        self._context = context

    def _build_task_key(self, task_id: str | None, dag_id: str | None, run_id: str | None) -> Any:
        context = self._context
        return {
            "task_id": task_id or context.task_id,
            "dag_id": dag_id or context.dag_id,
            "run_id": run_id or context.run_id,
        }

    def pull(
        self,
        task_id: str | None = None,
        key: str = "return_value",
        *,
        map_index: int | None = None,
        dag_id: str | None = None,
        run_id: str | None = None,
        include_prior_dates: bool = False,
        default: Any = None,
        decode: bool = True,
    ) -> Any:
        """Return an XCom, or ``default`` if it does not exist.

        :param task_id: defaults to this task.
        :param map_index: selects an instance of a mapped task. Without it, the result is a list if there are
            several instances, as with ``xcom_pull``. :meth:`pull_all` always returns a list.
        :param decode: whether to convert dates, decimals and other Python objects. If false, they stay in
            Airflow's serialized form, which is valid JSON.
        """
        reply = self._context.request(
            requests.GetXCom(
                key=key,
                map_index=map_index,
                include_prior_dates=include_prior_dates,
                **self._build_task_key(task_id, dag_id, run_id),
            )
        )
        stored = reply["root"] if "root" in reply else reply.get("value")  # Airflow 3.5 sends a slice.
        value = revive(stored) if decode else stored
        return default if value is None else value

    def pull_all(
        self,
        task_id: str,
        key: str = "return_value",
        *,
        dag_id: str | None = None,
        run_id: str | None = None,
        decode: bool = True,
    ) -> list[Any]:
        """Return the XComs of all instances of a mapped task, ordered by map index. See :meth:`pull`."""
        task_key = self._build_task_key(task_id, dag_id, run_id)
        reply = self._context.request(
            requests.GetXComSequenceSlice(key=key, start=None, stop=None, step=None, **task_key)
        )
        return [revive(item) if decode else item for item in reply["root"]]

    def push(self, key: str, value: Any) -> None:
        """Store a value as an XCom of this task.

        :raises NotJsonSafe: if the value cannot be serialized.
        """
        self._send_value(key, serialize(value))

    def push_result(self, value: Any) -> None:
        """Store the task's return value, with the length that Airflow needs to expand over it."""
        value = serialize(value)
        mappable = isinstance(value, list) or (isinstance(value, dict) and "__classname__" not in value)
        length = len(value) if mappable and self._context.map_index < 0 else None
        if length is None:
            return self._send_value("return_value", value)
        try:
            return self._send_value("return_value", value, mapped_length=length)
        except ApiServerError as error:
            # Airflow denies a length above [core] max_map_length. That matters only if a task expands over
            # the value, which the protocol does not reveal, so the value is stored without a length.
            if "unmappable_return_value_length" not in str(error.detail):
                raise
        self._send_value("return_value", value)

    def delete(self, key: str) -> None:
        """Delete an XCom of this task."""
        task_key = self._build_task_key(None, None, None)
        self._context.request(requests.DeleteXCom(key=key, map_index=self._context.map_index, **task_key))

    def _send_value(self, key: str, value: Any, **fields: Any) -> None:
        task_key = self._build_task_key(None, None, None)
        self._context.request(
            requests.SetXCom(key=key, value=value, map_index=self._context.map_index, **task_key, **fields)
        )


class Variables:
    """Airflow's variables."""

    def __init__(self, context: Context) -> None:
        self._context = context

    def get(self, key: str, default: Any = UNSET, *, deserialize_json: bool = False) -> Any:
        """Return a variable as a string, or parsed as JSON.

        :raises NotFound: if it does not exist and there is no default.
        """
        try:
            value = self._context.request(requests.GetVariable(key=key)).get("value")
        except NotFound:
            if default is UNSET:
                raise
            return default
        if not deserialize_json or value is None:
            return value
        import json

        return json.loads(value)

    def set(
        self, key: str, value: Any, *, description: str | None = None, serialize_json: bool = False
    ) -> None:
        """Set a variable. Values other than strings require ``serialize_json``."""
        if serialize_json:
            import json

            value = json.dumps(value)
        elif not isinstance(value, str):
            raise TypeError(f"expected a string, got {type(value).__name__}; pass serialize_json=True")
        self._context.request(requests.PutVariable(key=key, value=value, description=description))

    def delete(self, key: str) -> None:
        """Remove a variable."""
        self._context.request(requests.DeleteVariable(key=key))

    def keys(self, prefix: str | None = None) -> list[str]:
        """Return the names of all variables, or of those with a prefix."""
        keys: list[str] = []
        while True:
            page = self._context.request(
                requests.GetVariableKeys(prefix=prefix, limit=1000, offset=len(keys))
            )
            keys += page["keys"]
            if not page["keys"] or len(keys) >= page["total_entries"]:
                return keys


class TaskStore:
    """Values that persist across the tries of this task instance."""

    def __init__(self, context: Context) -> None:
        self._context = context

    def get(self, key: str, default: Any = None) -> Any:
        """Return a value, or ``default`` if it does not exist."""
        body = requests.GetTaskStateStore(ti_id=self._context.ti_id, key=key)
        return _read_stored_value(self._context, body, default)

    def set(self, key: str, value: Any, *, expires: datetime | Duration | None = None) -> None:
        """Store a JSON-compatible value.

        :param expires: an aware datetime, or a delay in seconds or as a ``timedelta``. Defaults to never.
        """
        body = requests.SetTaskStateStore(
            ti_id=self._context.ti_id, key=key, value=check(value), expires_at=_format_expiry(expires)
        )
        self._context.request(body)

    def delete(self, key: str) -> None:
        """Remove a value."""
        self._context.request(requests.DeleteTaskStateStore(ti_id=self._context.ti_id, key=key))

    def clear(self) -> None:
        """Remove every value."""
        self._context.request(requests.ClearTaskStateStore(ti_id=self._context.ti_id))


class AssetStore:
    """The state of an asset that the task declares as an inlet or outlet."""

    def __init__(self, context: Context, name: str | None, uri: str | None) -> None:
        self._context = context
        self._selector = _build_asset_selector(name, uri)
        self._suffix = "ByName" if name is not None else "ByUri"

    def _build_request(self, verb: str, **fields: Any) -> Body:
        build = getattr(requests, f"{verb}AssetStateStore{self._suffix}")
        return build(**self._selector, **fields)  # type: ignore[no-any-return]

    def get(self, key: str, default: Any = None) -> Any:
        """Return a value, or ``default`` if it does not exist."""
        return _read_stored_value(self._context, self._build_request("Get", key=key), default)

    def set(self, key: str, value: Any) -> None:
        """Store a JSON-compatible value."""
        self._context.request(self._build_request("Set", key=key, value=check(value)))

    def delete(self, key: str) -> None:
        """Remove a value."""
        self._context.request(self._build_request("Delete", key=key))

    def clear(self) -> None:
        """Remove every value."""
        self._context.request(self._build_request("Clear"))


class Assets:
    """Emits and reads asset events."""

    def __init__(self, context: Context) -> None:
        self._context = context
        #: The ``task_outlets`` and ``outlet_events`` of the success message.
        self.outlets: list[Body] = []
        self.outlet_events: list[Body] = []

    def get(self, *, name: str | None = None, uri: str | None = None) -> AssetResult:
        """Look up an asset.

        :raises NotFound: if it does not exist.
        """
        selector = _build_asset_selector(name, uri)
        build = requests.GetAssetByName if name is not None else requests.GetAssetByUri
        return self._context.request(build(**selector))  # type: ignore[return-value]

    def emit(
        self,
        *,
        name: str | None = None,
        uri: str | None = None,
        extra: Body | None = None,
        partition_key: str | None = None,
        alias: str | None = None,
    ) -> None:
        """Record an asset event, which Airflow creates when the task succeeds.

        The asset is looked up first, because Airflow silently drops events of unknown assets.

        :param partition_key: Airflow 3.3 ignores it if ``alias`` is set, and uses the run's partition.
        :param alias: an asset alias that the task declares as an outlet.
        :raises NotFound: if the asset does not exist.
        """
        asset = self.get(name=name, uri=uri)
        key = {"name": asset["name"], "uri": asset["uri"]}
        profile: Body = {**key, "type": "Asset"}
        event: Body = {"dest_asset_key": key, "extra": check(extra or {}, "extra")}
        if partition_key is not None:
            event["partition_key"] = partition_key
        if alias is not None:
            profile = {"name": alias, "uri": None, "type": "AssetAlias"}
            event.update(source_alias_name=alias, dest_asset_extra={})
        if profile not in self.outlets:
            self.outlets.append(profile)
        self.outlet_events.append(event)

    def events(
        self,
        *,
        name: str | None = None,
        uri: str | None = None,
        alias: str | None = None,
        after: datetime | None = None,
        before: datetime | None = None,
        limit: int | None = None,
        ascending: bool = True,
    ) -> list[AssetEventResponse]:
        """Return the events of an asset or of an alias, oldest first unless ``ascending`` is false."""
        from airflow_handoff_sdk.outcomes import iso_timestamp

        window = {
            "after": iso_timestamp(after) if after else None,
            "before": iso_timestamp(before) if before else None,
            "limit": limit,
            "ascending": ascending,
        }
        if alias is not None:
            body = requests.GetAssetEventByAssetAlias(alias_name=alias, **window)  # type: ignore[arg-type]
        else:
            _build_asset_selector(name, uri)
            body = requests.GetAssetEventByAsset(name=name, uri=uri, **window)  # type: ignore[arg-type]
        return self._context.request(body)["asset_events"]  # type: ignore[no-any-return]


def _build_asset_selector(name: str | None, uri: str | None) -> dict[str, str]:
    if name is not None and uri is None:
        return {"name": name}
    if uri is not None and name is None:
        return {"uri": uri}
    raise TypeError("specify the asset with exactly one of name= and uri=")


def _read_stored_value(context: Context, body: Body, default: Any) -> Any:
    try:
        return context.request(body).get("value")
    except NotFound:
        return default


def _format_expiry(expires: Any) -> str | None:
    if expires is None:
        return None
    from datetime import timedelta

    from airflow_handoff_sdk.outcomes import iso_timestamp, now, seconds

    if hasattr(expires, "utcoffset"):
        return iso_timestamp(expires)
    return iso_timestamp(now() + timedelta(seconds=seconds(expires)))
