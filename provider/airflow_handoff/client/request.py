"""The client's model of a request."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeVar
from urllib.parse import quote, urlencode

from airflow_handoff.client.reference import RequestRef

#: A waiting task is ``awaiting_input`` on Airflow 3.3 and later, and ``deferred`` on earlier versions.
WAITING_STATES = frozenset({"awaiting_input", "deferred"})

_T = TypeVar("_T")


def _convert_unless_none(value: object, convert: Callable[[Any], _T]) -> _T | None:
    if value is None:
        return None
    return convert(value)


@dataclass(frozen=True)
class Request:
    """A request and its answer, if it has one.

    :param form: The ``value``, ``description`` and ``schema`` of each field, by name.
    :param created_at: The creation time, in RFC 3339 format.
    :param handoff: Additional details from the plugin, if available.
    :param region: Query parameters that identify a mapped or looped task instance on Airflow 3.4 and later.
    :param mine: Whether the caller can answer, or ``None`` if the plugin is not loaded.
    :param pending: Whether the plugin listed it as pending, which includes while a vote is being counted.
    :param partition_key: The partition of its Dag run, if the plugin reports one.
    :param earlier: The earlier answers of its run, if they were requested.
    :param operator: The name of its task's operator, if known.
    :param earlier_total: The number of earlier requests, of which *earlier* has the latest.
    :param obstacles: The ``code``, ``title``, ``detail`` and ``remedy`` of everything that blocks it.
    :param description: Its status or outcome, if the plugin reports that.
    :param timeline: Its events, if they were requested.
    """

    ref: RequestRef
    ti_id: str
    state: str | None
    try_number: int
    subject: str
    body: str | None
    options: tuple[str, ...]
    defaults: tuple[str, ...] | None
    multiple: bool
    form: Mapping[str, Any]
    assigned_users: tuple[Mapping[str, str], ...]
    created_at: str
    response_received: bool
    chosen_options: tuple[str, ...] | None
    params_input: Mapping[str, Any] = field(default_factory=dict)
    responded_at: str | None = None
    responded_by: Mapping[str, str] | None = None
    handoff: Mapping[str, Any] | None = None
    mine: bool | None = None
    region: Mapping[str, Any] = field(default_factory=dict)
    pending: bool = False
    partition_key: str | None = None
    earlier: tuple[Mapping[str, Any], ...] = ()
    operator: str | None = None
    earlier_total: int = 0
    obstacles: tuple[Mapping[str, str], ...] = ()
    description: Mapping[str, Any] | None = None
    timeline: tuple[Mapping[str, Any], ...] = ()

    @classmethod
    def from_detail(cls, detail: Mapping[str, Any]) -> Request:
        """Read one entry of Airflow's ``hitlDetails``."""
        task = detail["task_instance"]
        task_key = (task["dag_id"], task["dag_run_id"], task["task_id"], task["map_index"])
        return cls(
            ref=RequestRef(*task_key, (task.get("loop_iteration") or {}).get("iteration")),
            ti_id=str(task.get("id") or task.get("task_instance_id") or ""),
            state=task.get("state"),
            try_number=task.get("try_number") or 0,
            subject=detail["subject"],
            body=detail.get("body"),
            options=tuple(detail["options"]),
            defaults=_convert_unless_none(detail.get("defaults"), tuple),
            multiple=bool(detail.get("multiple")),
            form=detail.get("params") or {},
            assigned_users=tuple(detail.get("assigned_users") or ()),
            created_at=detail["created_at"],
            response_received=bool(detail.get("response_received")),
            chosen_options=_convert_unless_none(detail.get("chosen_options"), tuple),
            params_input=detail.get("params_input") or {},
            responded_at=detail.get("responded_at"),
            responded_by=detail.get("responded_by_user"),
            handoff=detail.get("handoff"),
            pending=bool(detail.get("pending")),
            partition_key=detail.get("partition_key"),
            earlier=tuple(detail.get("earlier") or ()),
            earlier_total=detail.get("earlier_total") or 0,
            obstacles=tuple(detail.get("obstacles") or ()),
            description=detail.get("description"),
            timeline=tuple(detail.get("timeline") or ()),
            operator=task.get("operator_name"),
            mine=detail.get("mine", (detail.get("handoff") or {}).get("mine")),
            region={name: task[name] for name in ("region_id", "region_index") if name in task},
        )

    @property
    def waiting(self) -> bool:
        """Whether the request still needs an answer."""
        return self.pending or (not self.response_received and self.state in WAITING_STATES)

    @property
    def digest(self) -> str | None:
        """The digest of the question."""
        return (self.handoff or {}).get("digest")

    @property
    def asked_at(self) -> str:
        """The time when the request first opened. Unlike ``created_at``, it does not change after a vote."""
        asked_at = (self.description or {}).get("asked_at") or (self.handoff or {}).get("asked_at")
        return asked_at or self.created_at

    @property
    def warnings(self) -> tuple[str, ...]:
        """Warnings from the server, such as an unknown assignee."""
        return tuple((self.handoff or {}).get("warnings") or ())

    @property
    def progress(self) -> Mapping[str, Any] | None:
        """The voting progress, or ``None`` if a single answer decides the request."""
        return (self.handoff or {}).get("progress")

    @property
    def voted(self) -> str | None:
        """A description of the caller's vote and the votes that are still needed."""
        return (self.handoff or {}).get("voted")

    @property
    def identity(self) -> tuple[str, str]:
        """A key that distinguishes successive questions of the same task."""
        return (self.ti_id, self.created_at)

    def open_to(self, user: str) -> bool:
        """Return whether the request is unassigned or assigned to this user ID or name."""
        return not self.assigned_users or any(
            user in (approver.get("id"), approver.get("name")) for approver in self.assigned_users
        )

    def page(self, base_url: str) -> str:
        """Return the URL of the request in the Airflow UI."""
        dag, run, task = (
            quote(part, safe="") for part in (self.ref.dag_id, self.ref.run_id, self.ref.task_id)
        )
        url = f"{base_url}/dags/{dag}/runs/{run}/tasks/{task}"
        if self.ref.map_index >= 0:
            url += f"/mapped/{self.ref.map_index}"
        url += "/required_actions"
        if self.ref.iteration is not None:
            url += f"?{urlencode(self.region)}"
        return url

    def as_json(self) -> dict[str, Any]:
        """Return the representation that ``--json`` output uses."""
        fields: dict[str, Any] = {
            "request": str(self.ref),
            "dag_id": self.ref.dag_id,
            "run_id": self.ref.run_id,
            "task_id": self.ref.task_id,
            "map_index": self.ref.map_index,
        }
        if self.ref.iteration is not None:
            fields["iteration"] = self.ref.iteration
        if self.partition_key is not None:
            fields["partition_key"] = self.partition_key
        if self.earlier:
            fields["earlier"] = [dict(answer) for answer in self.earlier]
            fields["earlier_total"] = self.earlier_total
        if self.obstacles:
            fields["obstacles"] = [dict(obstacle) for obstacle in self.obstacles]
        if self.description:
            fields["description"] = dict(self.description)
        if self.timeline:
            fields["timeline"] = [dict(event) for event in self.timeline]
        fields |= {
            "state": self.state,
            "try_number": self.try_number,
            "subject": self.subject,
            "body": self.body,
            "options": list(self.options),
            "defaults": _convert_unless_none(self.defaults, list),
            "multiple": self.multiple,
            "form": dict(self.form),
            "assigned_users": [dict(user) for user in self.assigned_users],
            "created_at": self.created_at,
            "asked_at": self.asked_at,
            "response_received": self.response_received,
            "chosen_options": _convert_unless_none(self.chosen_options, list),
            "params_input": dict(self.params_input),
            "responded_at": self.responded_at,
            "responded_by": _convert_unless_none(self.responded_by, dict),
            "digest": self.digest,
            "warnings": list(self.warnings),
            "progress": _convert_unless_none(self.progress, dict),
            "votes": list((self.handoff or {}).get("votes") or ()),
            "voted": self.voted,
        }
        for name in ("files", "table"):
            if self.handoff and self.handoff.get(name):
                fields[name] = self.handoff[name]
        return fields


class RequestTracker:
    """Tracks pending requests so that each is reported once.

    A request that reopens, for example after an invalid answer, is reported again.
    """

    def __init__(self) -> None:
        self._pending_keys: frozenset[tuple[object, ...]] = frozenset()

    def detect_new(self, requests: Iterable[Request]) -> list[Request]:
        """Return the requests that were not pending at the previous poll, preserving their order."""
        requests_by_key = {(*request.identity, request.ref): request for request in requests}
        new_requests = [request for key, request in requests_by_key.items() if key not in self._pending_keys]
        self._pending_keys = frozenset(requests_by_key)
        return new_requests
