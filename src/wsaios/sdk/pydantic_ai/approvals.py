"""The capability that lets a person approve an agent's tool calls."""

import asyncio
from dataclasses import dataclass

from pydantic_ai import DeferredToolRequests, DeferredToolResults, RunContext, ToolCallPart, ToolDenied
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.tools import AgentDepsT

from wsaios.kernel.functions.tool_approvals import ShownCall
from wsaios.sdk.agents.approvals import wait_for_decision
from wsaios.sdk.pydantic_ai.scope import current_scope, digest
from wsaios.sdk.pydantic_ai.steps import UNUSED


@dataclass
class Approvals(AbstractCapability[AgentDepsT]):
    """Waits for an event before each call of a tool that has ``requires_approval=True``.

    Each call has an event of its own, ``approve-…``, which shows the tool and its arguments. The data ``true`` or
    ``{"approved": true}`` approves the call. Any other data denies it, and the model is told the ``reason`` in it.

    Attributes:
        timeout_s: A call is denied if no event comes in this time.
    """

    timeout_s: float | None = None

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[AgentDepsT], *, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        """Wait for the decisions on all calls of one response."""
        if not requests.approvals:
            return None
        decisions = await asyncio.gather(*(self._decision(call, ctx.run_step) for call in requests.approvals))
        ids = (call.tool_call_id for call in requests.approvals)
        return requests.build_results(approvals=dict(zip(ids, decisions, strict=True)))

    async def _decision(self, call: ToolCallPart, turn: int) -> bool | ToolDenied:
        scope = current_scope("Approvals")
        text = call.args_as_json_str()
        event = f"approve-{digest(scope.prefix, turn, call.tool_call_id, call.tool_name, text)}"
        # Only `Durability` sets this variable.
        if UNUSED.get(None) is None:
            await scope.require_durability("an agent without Durability() asks for an approval", event)
        shown = ShownCall(call.tool_name, call.args_as_dict())
        decision = await wait_for_decision(scope.context, event, shown, self.timeout_s)
        return True if decision.denial is None else ToolDenied(decision.denial)
