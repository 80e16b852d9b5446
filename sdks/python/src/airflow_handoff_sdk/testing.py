"""Unit testing of task functions, without Airflow."""

from __future__ import annotations

from typing import Any, Dict, Mapping, Sequence

from airflow_handoff_sdk.binding import bind
from airflow_handoff_sdk.context import Context, _context_stack
from airflow_handoff_sdk.errors import SdkError, supervisor_error
from airflow_handoff_sdk.execution import await_result
from airflow_handoff_sdk.forms import Form
from airflow_handoff_sdk.jsonsafe import revive, serialize
from airflow_handoff_sdk.msgpack import packb, unpackb
from airflow_handoff_sdk.outcomes import Skip, Suspend, now
from airflow_handoff_sdk.replay import ASK_METHOD, Replay

Body = Dict[str, Any]

_STORES = {"XCom": "XCOM", "Variable": "VARIABLE", "TaskStateStore": "TASK_STORE", "Connection": "CONNECTION"}


class TestAnswer:
    """An answer to a question. Without options, the question times out.

    :param by: the user's ID or name. Defaults to the first assignee.
    :param form: the values that the user changes. They are not checked against the schemas.
    """

    __test__ = False

    def __init__(self, *options: str, by: str | None = None, form: Mapping[str, Any] | None = None) -> None:
        self.options = list(options)
        self.by = by
        self.form = dict(form or {})

    def _build_event(self, question: Body, timeout: str | None) -> Body:
        """Return the event with which Airflow resumes the task."""
        values = {name: field["value"] for name, field in question["params"].items()}
        event = {"params_input": values, "responded_at": serialize(now())}
        if not self.options:
            if timeout is None:
                raise _refuse(question, "the question has no timeout")
            if not question.get("defaults"):
                return {"error": "The response timeout expired without an answer.", "error_type": "timeout"}
            return {**event, "chosen_options": question["defaults"], "timedout": True}
        are_options = set(self.options) <= set(question["options"])
        if not are_options or (len(self.options) > 1 and not question["multiple"]):
            count = "any" if question["multiple"] else "one"
            raise _refuse(question, f"got {self.options}, but the choice is {count} of {question['options']}")
        # A user enters a date or a decimal as text.
        entered = Form({name: {"value": value, "schema": {}} for name, value in self.form.items()})
        for name, field in entered.fields.items():
            if name not in values:
                raise _refuse(question, f"the form has no field {name!r}")
            values[name] = field["value"]
        return {**event, "chosen_options": self.options, "responded_by_user": self._find_user(question)}

    def _find_user(self, question: Body) -> Any:
        for user in question["assigned_users"]:
            if self.by in (None, user["id"], user["name"]):
                return user
        if question["assigned_users"]:
            raise _refuse(question, f"{self.by!r} is not an assignee")
        return dict.fromkeys(("id", "name"), self.by or "somebody")


def _refuse(question: Body, reason: str) -> AssertionError:
    return AssertionError(f"The answer to {question['subject']!r} is not accepted: {reason}.")


class TestContext(Context):
    """A context with given inputs. Pass it to a task function, or use :meth:`run`.

    Values are encoded and decoded as in a real run. XComs, variables and task state that the function writes
    can be read back from the context. Other operations raise :class:`SdkError`. The Dag, task and run IDs are
    ``test``.

    :param params: the params, which are also the run's ``conf``.
    :param xcoms: return values by task ID, and other XComs by ``(task_id, key)``.
    :param connections: the fields of each connection, by connection ID.
    :param answers: for the questions that the task asks in :meth:`run`, in order. A string is an option.
    """

    __test__ = False  # pytest must not collect this class

    def __init__(
        self,
        *,
        params: Mapping[str, Any] | None = None,
        xcoms: Mapping[Any, Any] | None = None,
        variables: Mapping[str, str] | None = None,
        connections: Mapping[str, Body] | None = None,
        answers: Sequence[TestAnswer | str] = (),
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
        if isinstance(answers, str):
            answers = [answers]
        self._answers = [TestAnswer(answer) if isinstance(answer, str) else answer for answer in answers]
        #: The questions that were asked, each with its ``subject``, ``body``, ``options`` and ``params``.
        self.asked: list[Body] = client.questions

    @property
    def params(self) -> Body:
        """The params that the test provided."""
        return self.conf

    def run(self, task: Any, /, **arguments: Any) -> Any:
        """Call a task with this context and return its result as a downstream task would read it.

        Arguments are converted to their annotations, and ``current_context()`` works during the call. As in a
        real run, the function starts again after each answer.

        :raises AssertionError: if an answer is missing, not accepted or not used.
        """
        function = getattr(task, "function", task)
        answers = list(self._answers)
        self.replay = Replay(None, None)
        while True:
            try:
                result = self._call(function, arguments)
                break
            except Suspend as suspension:
                if suspension.message.get("next_method") != ASK_METHOD:
                    raise
                message = suspension.message
            question = self.asked[-1]
            if not answers:
                raise AssertionError(
                    f"The test has no answer for {question['subject']!r}. "
                    f"Add, for example, {question['options'][0]!r} to the answers of the TestContext."
                )
            event = answers.pop(0)._build_event(question, message.get("timeout"))
            self.replay = Replay(ASK_METHOD, unpackb(packb({**message["next_kwargs"], "event": event})))
        if answers:
            raise AssertionError(f"Answer {len(self._answers) - len(answers) + 1} was not used.")
        return result

    def _call(self, function: Any, arguments: Body) -> Any:
        _context_stack.append(self)
        try:
            result = await_result(function(**bind(function, self, revive(serialize(arguments)))))
        except (Suspend, Skip) as outcome:
            self.replay.check_unread_answers(may_fail=isinstance(outcome, Suspend))
            raise
        finally:
            _context_stack.pop()
        self.replay.check_complete()
        return revive(serialize(result))


class _MemoryClient:
    def __init__(self) -> None:
        self.replies: dict[tuple[str, Any, Any], bytes] = {}
        self.questions: list[Body] = []

    def request(self, body: Body) -> Any:
        name = body["type"]
        if name in ("MaskSecret", "SetRenderedMapIndex", "UpdateDagRunNote"):
            return {}
        if name == "CreateHITLDetailPayload":
            self.questions.append(unpackb(packb(body)))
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
