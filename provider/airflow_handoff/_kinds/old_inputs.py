"""Find the work that takes an input of a request in place of what was corrected or revised."""

from __future__ import annotations

import contextlib
import functools
import hashlib
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, NoReturn

import jinja2

from airflow_handoff._checks import tasks
from airflow_handoff._checks.inputs import is_param
from airflow_handoff._checks.readers import ANSWER_KEYS, FINDING, KeyPath, ResultReaders
from airflow_handoff._checks.templates import Reference
from airflow_handoff._request.errors import WiringError
from airflow_handoff._results import old_values
from airflow_handoff._results.values import to_jsonable
from airflow_handoff.compat import references
from airflow_handoff.hitl.question import drop_comment
from airflow_handoff.hitl.question_parts import get_default_values

if TYPE_CHECKING:
    from airflow_handoff._request.session import RequestSession
    from airflow_handoff.compat.structure import Operator
    from airflow_handoff.hitl.state import RequestState

#: The keys of an operator's result that never have a draft.
_STANDARD_KEYS = ANSWER_KEYS | {"chosen_options", "code", "digest", "responded_at", "timedout"}


class OldInputs:
    """Compares the inputs that later tasks share with a running request."""

    def __init__(self, session: RequestSession, readers: ResultReaders) -> None:
        self.readers = readers
        self._context = session.context
        self._pull = functools.cache(self._pull_values)

    @classmethod
    def from_session(cls, session: RequestSession) -> OldInputs | None:
        """Return ``None`` for a task outside a Dag."""
        request = tasks.read_running_request(session.context["task"])
        return cls(session, ResultReaders(request)) if request else None

    def find_taker(
        self,
        is_old: Callable[[Any], bool],
        gets_change: Callable[[KeyPath], bool],
        *,
        only_direct: bool = False,
    ) -> str | None:
        """Return the ID of a task that takes an old value, or what other tasks have computed from one.

        :param is_old: Whether the JSON value of an input is one.
        :param gets_change: Whether a task that reads this part of the result gets the new one.
        """

        for task in self.readers.list_unserved_work(gets_change):
            if any(map(is_old, self._iter_shared_values(task))):
                return str(task.task_id)
            if not only_direct and any(
                self._passes_on(side_task, is_old) for side_task in self.readers.list_side_tasks(task)
            ):
                return str(task.task_id)
        return None

    def _passes_on(self, side_task: Operator, is_old: Callable[[Any], bool]) -> bool:
        """Return whether the result of a task stands for an old value that it, or a task before it, takes."""
        old_inputs = [
            value
            for task in (side_task, *side_task.get_flat_relatives(upstream=True))
            for value in _select_named_fields(task, self._iter_shared_values(task))
            if is_old(value)
        ]
        results = self._pull(Reference(side_task.task_id)) if old_inputs else []
        return any(old_values.is_derived(result, value) for result in results for value in old_inputs)

    def _iter_shared_values(self, task: Operator) -> Iterator[Any]:
        for shared_input in self.readers.iter_shared_inputs(task):
            yield from self._iter_values(task, shared_input)

    def _iter_values(self, task: Operator, shared_input: Any) -> Iterator[Any]:
        request_task = self.readers.request.task
        if isinstance(shared_input, Reference):
            values = self._pull(shared_input)
            yield from values
            if _is_expanded(task) or _is_expanded(request_task):
                yield from (item for value in values if isinstance(value, list) for item in value)
        elif is_param(shared_input):
            yield to_jsonable(shared_input.resolve(self._context))
        else:
            with contextlib.suppress(jinja2.TemplateError):  # It may use what only its own task has.
                yield to_jsonable(request_task.render_template(shared_input, self._context))

    def _pull_values(self, reference: Reference) -> list[Any]:
        request = self.readers.request
        source = request.dag.get_task(reference.task_id)

        def pull(key: str, path: KeyPath) -> list[Any]:
            values = list(
                map(to_jsonable, references.pull_values(self._context["ti"], request.task, source, key))
            )
            for name in path:
                values = [value[name] for value in values if isinstance(value, dict) and name in value]
            return values

        path = reference.path
        return pull("return_value", path) or (pull(path[0], path[1:]) if path else [])

    def check_revised_question(self, old: RequestState, new: RequestState) -> None:
        """Raise :class:`WiringError` if work takes the body, a default or a text file that is replaced."""
        old_draft = _describe_draft(old)
        new_draft = _describe_draft(new)
        replaced_files = set(map(old.get_real_hash, old.attachments)) - set(
            map(new.get_real_hash, new.attachments)
        )

        def is_old(value: Any) -> bool:
            is_file = isinstance(value, str) and _hash_text(value) in replaced_files
            return is_file or old_values.is_replaced(value, old_draft, new_draft)

        def gets_draft(path: KeyPath) -> bool:
            if not path or path[0] == "params_input":
                return bool(old_draft["form"] != new_draft["form"])
            return path[0] not in _STANDARD_KEYS  # ``revise`` may have pushed that XCom.

        if taker := self.find_taker(is_old, gets_draft):
            self.fail_for_replaced_draft(
                taker,
                "Return the draft from a function with @task.approval, and pass its result, as in "
                "`send(review(draft))`.",
            )

    def fail_for_replaced_draft(self, taker: str, remedy: str) -> NoReturn:
        """Raise :class:`WiringError`."""
        self.fail(
            f"{taker} takes the draft that a revision of {self.readers.request.task_id} replaces.", remedy
        )

    def fail(self, problem: str, remedy: str) -> NoReturn:
        """Raise :class:`WiringError`."""
        raise WiringError(explain_to_author(problem, remedy))


def explain_to_author(problem: str, remedy: str) -> str:
    """Return the text for the task's log."""
    return f"{problem} {remedy} If this is intended, silence the finding {FINDING!r} with ignore_findings."


def _select_named_fields(task: Operator, values: Iterator[Any]) -> Iterator[Any]:
    """Yield the values, with the fields that the task's functions name in place of each record."""
    for value in values:
        if isinstance(value, dict):
            functions, _ = tasks.summarize_task_code(task)
            yield from (value[name] for name in value.keys() & functions.names)
        else:
            yield value


def _is_expanded(task: Operator) -> bool:
    return task.is_mapped or task.get_closest_mapped_task_group() is not None


def _describe_draft(state: RequestState) -> dict[str, Any]:
    form = to_jsonable(drop_comment(get_default_values(state.question.form)))
    return {"body": state.real_question.body or "", "form": form}


def _hash_text(text: str) -> str:
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()
