"""Give a running task the result of a request, or one of its keys. A key is its value or an error."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from airflow_handoff._arguments.effective import get_argument
from airflow_handoff._outputs import outputs
from airflow_handoff._request.errors import WiringError
from airflow_handoff._request.parsing.dagchecks import runs_beside
from airflow_handoff._schema.keys import DECISION_KEYS, RESPONDENT, XCom, is_safe_in_url
from airflow_handoff._utils.suggestions import format_suggestion
from airflow_handoff.compat import comms, references
from airflow_handoff.findings import is_finding_ignored
from airflow_handoff.hitl.policy_fields import CONTINUE

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator

_ENDED_STATES = ("success", "failed", "skipped", "up_for_retry")


class ResultReader:
    """Reads one reference for the task of a template context.

    :param path: The keys, outermost first.
    """

    def __init__(self, context: Mapping[str, Any], source_id: str, path: Sequence[str]) -> None:
        self._ti = context["ti"]
        self._reader = _get_parsed_task(context)
        self._source = self._reader.get_dag().get_task(source_id)
        self._path = path
        # Only the context of a Dag's callback has a reason.
        self._is_callback = "reason" in context or getattr(self._ti, "state", None) in _ENDED_STATES

    def read_for_template(self) -> Any:
        """Like :meth:`read_value`, for a template, which creates no edge."""
        source_id = self._source.task_id
        reader_id = self._reader.task_id
        if not self._is_callback and source_id not in self._reader.get_flat_relative_ids(upstream=True):
            raise WiringError(
                f"{reader_id} reads {self._describe()} without waiting for it, because an f-string creates "
                f"no edge. Add `{source_id} >> {reader_id}`."
            )
        value = self.read_value()
        if value is None and self._joins_after_rejection():
            raise WiringError(
                f"{reader_id} would format None as {self._describe()}, because {source_id} was rejected. "
                f'If it should still run, call ignore_findings({reader_id}, "runs-after-rejection").'
            )
        return value

    def _joins_after_rejection(self) -> bool:
        """Return whether only another parent lets the task run. It may expect to need the request too."""
        if self._is_callback or self._reader.trigger_rule != "none_failed_min_one_success":
            return False
        if is_finding_ignored(self._reader, "runs-after-rejection") or self._pull("return_value"):
            return False
        on_reject = str(get_argument(self._source, "on_reject"))
        if on_reject == CONTINUE or on_reject.startswith("branch:"):
            return False
        return any(record.get("outcome") == "rejected" for record in self._pull(XCom.OUTCOME))

    def read_value(self) -> Any:
        """Return the value, or a list of them if the task reads several instances of the request.

        :raises WiringError: If a key is missing, or there is no result for a task that needs one.
        """
        values = self._read_values()
        if references.reads_all_instances(self._reader, self._source):
            return values
        if values:
            return values[0]
        if self._is_callback or self._reader.trigger_rule != "all_success":
            return None
        raise WiringError(
            f"{self._reader.task_id} reads {self._describe()}, but {self._source.task_id} has no result. "
            "It was rejected, was marked as successful, returned None, or has do_xcom_push=False."
        )

    def _read_values(self) -> list[Any]:
        results = self._pull("return_value")
        is_in_result = not self._path or any(self._path[0] in outputs.read_fields(one) for one in results)
        if not is_in_result and self._path[0] in DECISION_KEYS and (values := self._read_decisions()):
            return values
        # Another XCom can have that name, such as votes or one that the function has pushed.
        if not is_in_result and (xcoms := self._pull(self._path[0])):
            return [self._follow_keys(xcom, self._path[1:]) for xcom in xcoms]
        if not is_in_result and self._path[0] == RESPONDENT and self._source.do_xcom_push:
            answers = [record["answer"] or {} for record in self._pull(XCom.OUTCOME)]
            results = [{RESPONDENT: answer.get("respondent")} for answer in answers] or results
        return [self._follow_keys(result, self._path) for result in results]

    def _read_decisions(self) -> list[Any]:
        """Return the outcome or the comment of each instance, also if the comment is missing."""
        key, *rest = self._path
        records = self._pull_records()
        xcoms = self._pull(key)
        if len(xcoms) >= len(records):  # A function may have pushed its own, or have asked nothing.
            values = xcoms or [None] * len(self._pull("return_value"))
        else:
            values = [
                (record if key == "outcome" else record.get("answer") or {}).get(key) for record in records
            ]
        return [self._follow_keys(value, rest) for value in values]

    def _pull_records(self) -> list[Any]:
        """Return the outcomes. A report gets an empty one for an item without any, to zip them."""
        source = self._source
        if not getattr(source, "partial_kwargs", vars(source)).get("do_xcom_push", True):
            return []
        records = self._pull(XCom.OUTCOME)
        is_batch = references.reads_all_instances(self._reader, source) and not comms.is_after_loop(
            self._reader, source
        )
        if self._is_callback or not is_batch or self._reader.trigger_rule != "all_done":
            return records
        states = comms.fetch_states_by_index(self._ti, source.task_id)
        indexes = sorted(index for index, state in states.items() if index >= 0 and state != "removed")
        if len(records) >= len(indexes):
            return records
        pulled = (
            comms.pull_from_all_indexes(self._ti, XCom.OUTCOME, source.task_id, index) for index in indexes
        )
        return [next(iter(values), {}) for values in pulled]

    def _pull(self, key: str) -> list[Any]:
        if key != "return_value" and not is_safe_in_url(key):
            return []
        return references.pull_values(self._ti, self._reader, self._source, key)

    def _follow_keys(self, value: Any, path: Sequence[str]) -> Any:
        is_in_model = False
        for parent_key, key in pairwise(("", *path)):
            fields = outputs.read_fields(value)
            if key not in fields:
                is_respondent_missing = value is None and parent_key == RESPONDENT
                if is_respondent_missing and key in ("id", "name"):
                    return None
                suggestion = format_suggestion(key, fields) or "."
                raise WiringError(
                    f"{self._reader.task_id} reads {self._describe()}, but there is no key {key!r}"
                    f"{suggestion} If a key is optional, pass the whole result and look it up in the task."
                )
            is_in_model = is_in_model or not isinstance(value, Mapping)
            value = fields[key]
        return self._convert_field(value) if is_in_model else value

    def _convert_field(self, value: Any) -> Any:
        from airflow_handoff._results.forms.form_secrets import has_secret
        from airflow_handoff._results.outputs import convert_field

        if has_secret(value):
            raise WiringError(
                f"{self._reader.task_id} reads {self._describe()}, which has a secret and is withheld. "
                "Pass the whole result."
            )
        return convert_field(value)

    def _describe(self) -> str:
        keys = "".join(f"[{key!r}]" for key in self._path)
        return f"{self._source.task_id}{keys}"


def check_operator_argument(request: Operator, context: Mapping[str, Any]) -> None:
    """Raise :class:`WiringError` if the running task takes a HITL operator, and runs beside it."""
    reader = _get_parsed_task(context)
    if runs_beside(reader, request) and not is_finding_ignored(reader, "missing-output"):
        raise WiringError(
            f"{reader.task_id} takes the operator {request.task_id} itself, and so does not wait for it. "
            "Pass its output, or its task_id."
        )


def _get_parsed_task(context: Mapping[str, Any]) -> Any:
    """The running operator is a copy, which for a mapped task has other attributes."""
    ti = context["ti"]
    return ti.task.get_dag().get_task(ti.task_id)
