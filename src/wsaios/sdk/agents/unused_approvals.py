"""Fail a function that returns without a tool call which a person has approved."""

import msgspec

from wsaios.engines.invoke.durable.journal import Journal
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.durable import approves
from wsaios.kernel.functions.step_names import APPROVE, CANCELLED
from wsaios.sdk.agents.matching import Matching


async def check_approvals_were_used(journal: Journal, matching: Matching) -> None:
    """Raise a final `InvalidInput` if an approved call has no outcome, and the function has not reached it again."""
    earlier = await journal.load_earlier()
    for name, call in matching.unreached_calls(earlier):
        event = call[0]
        tool_step = name.removesuffix(event) + event.removeprefix(APPROVE)
        if tool_step in earlier.ended or name + CANCELLED in earlier.ended:
            continue
        answer = await journal.poll_event(name, event) if name in earlier.open_approvals else earlier.answers.get(name)
        if answer and approves(msgspec.json.decode(answer)):
            change = matching.change_in_request(earlier)
            cause = f", because {change} changed in a request" if change else ""
            reason = (
                f"a person has approved the call in the step {name!r}, but the function started again and returned "
                f"without making it{cause}. A block with durable(context, conversation=NAME) keeps its answers when a "
                "prompt changes. To finish without the call, replay the task from that step"
            )
            error = InvalidInput(call["tool"], reason)
            journal.mark_final(error)
            raise error
