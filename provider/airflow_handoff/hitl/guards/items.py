"""Decide whether a task may start for the items of a mapped approval, whatever lies between the two."""

from __future__ import annotations

from collections.abc import Mapping

from airflow_handoff.hitl.guards.consequences import picks_paths
from airflow_handoff.hitl.guards.decisions import FINISHED_STATES, NOT_ASKED, Evidence, has_same_indexes
from airflow_handoff.hitl.guards.denials import Denial, Denials, deny_if_all_denied
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.joins import stops_join
from airflow_handoff.hitl.guards.rejections import plan_rejection
from airflow_handoff.hitl.task_rules import JOIN_RULES


class ItemCheck:
    """Applies the decisions about items to one task."""

    def __init__(self, graph: Graph, node: Node, evidence: Mapping[str, Evidence]) -> None:
        self._graph = graph
        self._node = node
        self._evidence = evidence
        deciders = map(graph.nodes.__getitem__, sorted(graph.upstream_deciders[node.task_id]))
        self._approvals = [decider for decider in deciders if decider.rules.kind == "approval"]
        self._plans = [
            plan_rejection(graph, approval.task_id) for approval in self._approvals if approval.is_mapped
        ]

    def find_unapproved_items(self) -> Denials:
        """Return the instances that must not start for their item, or a join that needs all answers.

        In ``ask[items] >> prepare >> pay[items]{min_one}``, ``items`` would start ``pay`` for a pending item.
        """
        node = self._node
        denials: Denials = {None: None}
        for plan in self._plans:
            approval = plan.node
            is_aligned = self._is_aligned(approval)
            is_work = is_aligned and node.task_id in plan.item_work_ids
            is_join = node.task_id in plan.explained_item_joins or stops_join(
                self._graph, approval.task_id, node
            )
            is_beyond = approval.task_id not in node.parents and not node.shares_group_with(approval)
            if not (is_work or (is_join and is_beyond)):
                continue
            by_item = self._deny_items(approval, is_work=is_work)
            denied = {index: denial for index, denial in by_item.items() if denial}
            approved_instead = (
                self._find_parallel_approvals(approval, is_aligned=is_aligned) if denied else set()
            )
            if is_aligned:
                denials.update((index, denied[index]) for index in denied.keys() - approved_instead)
            elif not approved_instead:  # It needs all answers, and one approved item.
                pending = (denial for denial in denied.values() if denial.state == "failed")
                denials[None] = denials[None] or next(pending, deny_if_all_denied(list(by_item.values())))
        return denials

    def _is_aligned(self, approval: Node) -> bool:
        return has_same_indexes(self._node, approval, self._evidence[approval.task_id].items)

    def _find_parallel_approvals(self, approval: Node, *, is_aligned: bool) -> set[int]:
        """Return the map indexes that another approval has approved, if a join takes it instead.

        In ``[ask[x] >> prepare, other[x] >> book] >> pay{min_one}``, either approval suffices.
        """
        graph = self._graph
        upstream = graph.upstream_deciders
        path_ids = {self._node.task_id, *graph.find_relatives(self._node.task_id, upstream=True)}
        joined = [upstream[name] for name in path_ids if graph.nodes[name].trigger_rule in JOIN_RULES]
        indexes: set[int] = set()
        for other in self._approvals:
            pair = {approval.task_id, other.task_id}
            is_parallel = len(pair) == 2 and pair.isdisjoint(
                upstream[approval.task_id] | upstream[other.task_id]
            )
            if (
                is_parallel
                and any(pair <= ids for ids in joined)
                and (self._is_aligned(other) or not is_aligned)
            ):
                indexes.update(
                    index for index, denial in self._deny_items(other, is_work=True).items() if not denial
                )
        return indexes

    def _deny_items(self, approval: Node, *, is_work: bool) -> dict[int, Denial | None]:
        """Deny the items that are pending, rejected, marked as skipped or superseded.

        :param is_work: Whether an item that has expired or failed is denied too.
        """
        name = approval.task_id
        denials: dict[int, Denial | None] = {}
        for index, decision in self._evidence[name].decisions.items():
            if decision.state == NOT_ASKED or decision.is_passed_over:  # A branch has gone around it.
                continue
            routing = decision.routing
            denial = decision.deny_unless_successful(name)
            # With a branch for rejections, an approved item skips tasks too.
            if routing and (routing.followed is not None or (routing.skipped and not picks_paths(approval))):
                denial = decision.deny_excluded(name, self._node.task_id)
            elif denial and decision.state in FINISHED_STATES and not (is_work or denial.is_final):
                denial = None
            elif denial and decision.state in ("failed", "upstream_failed"):
                denial = denial._replace(state="upstream_failed")
            denials[index] = denial
        return denials

    def deny_cut_off_join(self, by_parent: Mapping[str, Denial | None]) -> Denial | None:
        """Deny a join if answers about items have stopped all its parents that follow a request.

        In ``total >> group(ask >> book) >> prepare >> pay(total){min_one}``, Airflow skips ``prepare`` at the
        first rejection. What ``pay`` does must not depend on which other items are answered by then.
        """
        node = self._node
        upstream = self._graph.upstream_deciders
        for plan in self._plans:
            follows_group = bool(plan.node.groups) and not node.shares_group_with(plan.node)
            if node.task_id in plan.explained_item_joins or (
                follows_group and node.task_id in plan.item_work_ids
            ):
                request_ids = upstream[node.task_id] - upstream[plan.node.task_id]
                on_path = [by_parent[name] for name in by_parent if request_ids & {name, *upstream[name]}]
                if (denial := deny_if_all_denied(on_path)) and denial.is_final:
                    return denial
        return None
