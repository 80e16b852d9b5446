"""Build the Dag of a plan with the HITL operators of either provider."""

from __future__ import annotations

import contextlib
import functools
import re
from dataclasses import dataclass, field
from datetime import timedelta

from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, TaskGroup, task, task_group
from pydantic import create_model
from tests.model.reference.plans import LISTS, SMALL

try:
    from airflow.sdk.exceptions import AirflowSkipException
except ImportError:  # Airflow 3.1
    from airflow.exceptions import AirflowSkipException

#: These leave hours between any two deadlines, so that both runs pass each one in the same step.
TIMEOUT, POKE_INTERVAL = timedelta(hours=24), timedelta(hours=6)
_OPERATORS = {
    "approval": "ApprovalOperator",
    "branch": "HITLBranchOperator",
    "form": "HITLOperator",
    "entry": "HITLEntryOperator",
}
_WORD = re.compile(rf"\b({'|'.join(word for words in LISTS.values() for word in words)})\b")


@dataclass
class World:
    """What the tasks of both Dags depend on.

    :param broken: the tasks that fail. Of a mapped task, only index 1 does.
    :param has_arrived: whether sensors succeed.
    """

    broken: set[str] = field(default_factory=set)
    has_arrived: bool = False


def item_in(*values):
    """Return the item that a question or the arguments of a task name, such as ``db eu``."""
    return " ".join(sorted(set(_WORD.findall(str(values)))))


def build(dag_id, nodes, provider, world, received):
    """Return the Dag.

    :param provider: the module with the HITL operators.
    :param received: a list to which each task appends its item when it starts.
    """
    with DAG(dag_id, default_args={"retry_delay": timedelta(0)}) as dag:
        builder = _Builder(provider, world, received)
        for node in nodes:
            if not node.group:
                builder.add(node)
        if members := [node for node in nodes if node.group]:
            builder.add_group(members)
        for node in nodes:
            dag.get_task(node.name).set_upstream([dag.get_task(name) for name in node.parents])
    return dag


@functools.cache
def _operator(provider, kind, subclass):
    base = getattr(provider, _OPERATORS[kind])

    def overriding(self, context, event):
        return base.execute_complete(self, context, event)

    def recording(self, context, event):
        return provider.HITLOperator.execute_complete(self, context, event)

    methods = {"overriding": {"execute_complete": overriding}, "recording": {"execute_complete": recording}}
    members = {"__module__": __name__, **methods.get(subclass, {})}
    return type(base)(f"{subclass.title()}Check", (base,), members) if subclass else base


#: The fields of each version of the model ``Invoice``.
_MODELS = {"plain": {"amount": (int, 7)}, "with_memo": {"amount": (int, 7), "memo": (str | None, None)}}


def _define_proposal(version):
    """Define ``Invoice`` as a version of the Dag file does, and return a function that creates one."""
    globals()["Invoice"] = model = create_model("Invoice", __module__=__name__, **_MODELS[version])

    def propose():
        return model()

    propose.__annotations__["return"] = model
    return propose


def _large(item):
    if item == SMALL:
        raise AirflowSkipException
    return item


class _Builder:
    def __init__(self, provider, world, received):
        self.provider, self.world, self.received = provider, world, received
        self.outputs, self.groups = {}, {}

    def add_group(self, members):
        @task_group(prefix_group_id=False)
        def each(item):
            for member in members:
                self.add(member, item)

        each.expand(item=self.input(members[0].group))

    def add(self, node, item=None):
        group_id = node.name.rpartition(".")[0]
        if group_id and group_id not in self.groups:
            self.groups[group_id] = TaskGroup(group_id, prefix_group_id=False)
        with self.groups.get(group_id, contextlib.nullcontext()):
            self.add_task(node, item)

    def add_task(self, node, item):
        if node.kind == "empty":
            EmptyOperator(task_id=node.name, trigger_rule=node.rule)
            return
        if node.kind in ("choice", "gate"):
            decorator = task.branch if node.kind == "choice" else task.short_circuit
            decorator(task_id=node.name, trigger_rule=node.rule)(lambda: node.arguments["result"])()
            return
        self.outputs[node.name] = output = self.request(node, item) if node.asks else self.work(node, item)
        if node.kind in ("setup", "teardown"):
            getattr(output, f"as_{node.kind}")()

    def input(self, expression, argument=None):
        how, _, name = expression.rpartition(":")
        return {
            "": lambda: self.outputs[name],
            "literal": lambda: list(LISTS[name]),
            "map": lambda: self.outputs[name].map(lambda item: f"Pay {item}?"),
            "zip": lambda: self.outputs[name].zip(self.outputs[name]),
            "kwargs": lambda: self.outputs[name].map(lambda item: {argument: item}),
            "large": lambda: self.outputs[name].map(_large),
        }[how]()

    def expand(self, partial, node):
        inputs = {argument: self.input(expression, argument) for argument, expression in node.expand.items()}
        if any(expression.startswith("kwargs:") for expression in node.expand.values()):
            return partial.expand_kwargs(*inputs.values())
        return partial.expand(**inputs)

    def work(self, node, item):
        world, received = self.world, self.received

        def work(item=None, another=None, ti=None):
            received.append(item_in(item, another))
            is_faulty = node.name in world.broken or (node.fault == "flaky" and ti.try_number <= ti.max_tries)
            if is_faulty and ti.map_index in (None, -1, 1):
                raise ConnectionError("The service is down.")
            if node.kind == "skip":
                raise AirflowSkipException
            return world.has_arrived if node.kind == "sensor" else LISTS.get(node.name, received[-1])

        arguments = {"task_id": node.name, "trigger_rule": node.rule, "retries": int(node.fault == "flaky")}
        if node.kind == "sensor":
            waiting = {"mode": "reschedule", "poke_interval": POKE_INTERVAL, "timeout": timedelta(days=999)}
            return task.sensor(**arguments, **waiting)(work)(item)
        function = task(**arguments)(work)
        return self.expand(function, node) if node.expand else function(item)

    def request(self, node, item):
        operator = _operator(self.provider, node.kind, node.subclass)
        arguments = {"task_id": node.name, "trigger_rule": node.rule, **node.arguments}
        if "response_timeout" in arguments:
            arguments["response_timeout"] = TIMEOUT
        if node.model and self.provider.__name__.startswith("airflow_handoff"):
            return task.approval(subject="Pay?", **arguments)(_define_proposal(node.model))()
        if node.kind == "form":
            arguments["options"] = ["Send", "Hold"]
        if node.expand:
            return self.expand(operator.partial(**arguments), node).output
        return operator(subject=item or "Continue?", **arguments).output
