"""Have a user approve, correct or deny each tool call of an AI agent. Requires pydantic-ai-slim."""

from __future__ import annotations

from functools import partial
from typing import Any

from airflow.sdk import dag
from pydantic import BaseModel, Field

from airflow_handoff.decorators import ask, once, task


class Refund(BaseModel):
    order: int = Field(ge=1)
    amount: int = Field(ge=1, le=500, title="Amount in EUR")


def run_agent(prompt: str | None, history: list[Any], approvals: dict[str, Any]) -> dict[str, Any]:
    """Run the agent until it finishes or needs approval, and return its state as JSON types."""
    from pydantic_ai import Agent, DeferredToolRequests, DeferredToolResults, ModelMessagesTypeAdapter
    from pydantic_ai.models.test import TestModel

    # The test model calls each tool once, and needs no API key. Replace it with your model.
    agent = Agent(TestModel(), output_type=[str, DeferredToolRequests])

    @agent.tool_plain(requires_approval=True)
    def refund(request: Refund) -> str:
        """Refund an order."""
        return f"refunded {request.amount} EUR for order {request.order}"

    result = agent.run_sync(
        prompt,
        message_history=ModelMessagesTypeAdapter.validate_python(history),
        deferred_tool_results=DeferredToolResults(approvals=approvals) if approvals else None,
    )
    output = result.output
    waiting = output.approvals if isinstance(output, DeferredToolRequests) else []
    return {
        "history": ModelMessagesTypeAdapter.dump_python(result.all_messages(), mode="json"),
        "calls": [[call.tool_call_id, call.args_as_dict()] for call in waiting],
        "output": None if waiting else output,
    }


# [START agent_tool_approval]
@dag(schedule=None, description="A user approves each tool call of an agent.", tags=["handoff", "example"])
def agent_tool_approval() -> None:
    @task.asking(assigned_users=["ada", "bob"], comment="optional")
    def support() -> str:
        from pydantic_ai import ToolApproved, ToolDenied

        step = 0
        state = once("step 0", partial(run_agent, "My parcel arrived damaged.", [], {}))
        while state["calls"]:
            approvals: dict[str, ToolApproved | ToolDenied] = {}
            for call_id, arguments in state["calls"]:
                refund = Refund(**arguments)
                answer = ask("Allow this refund?", name=call_id, options=["Approve", "Reject"], form=refund)
                if answer.choice == "Approve":
                    approvals[call_id] = ToolApproved(override_args=answer.form.model_dump())
                else:
                    approvals[call_id] = ToolDenied(answer.comment or "The refund was denied.")
            step += 1
            state = once(f"step {step}", partial(run_agent, None, state["history"], approvals))
        return state["output"]

    support()


# [END agent_tool_approval]

agent_tool_approval()
