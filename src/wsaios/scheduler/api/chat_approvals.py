"""Answer the approval of a tool call in a chat."""

from msgspec.structs import replace

from wsaios.kernel.chats.turns import OPEN, ChatTurn, ToolCall
from wsaios.kernel.errors import InvalidInput, NotPossible
from wsaios.kernel.functions.durable import approves
from wsaios.kernel.functions.tool_approvals import edits_in
from wsaios.kernel.ids import decode
from wsaios.scheduler.api.chats import Ask, find_turn
from wsaios.scheduler.requests import SignalTask, TaskSteps


def call_in(turn: ChatTurn, call_id: str) -> ToolCall | None:
    """Return the call with this id, if the turn has it."""
    return next((call for call in turn.calls if call.id == call_id), None)


async def approve_call(ask: Ask, tenant: str, chat: str, call_id: str, answer: SignalTask) -> None:
    """Find a call in a chat, and answer it as `answer_call` does."""
    turn = await find_turn(ask, tenant, chat, lambda turn: call_in(turn, call_id) is not None)
    if turn is None or (call := call_in(turn, call_id)) is None:
        raise _refusal(call_id, "not in this chat")
    await answer_call(ask, turn, call, answer)


async def answer_call(ask: Ask, turn: ChatTurn, call: ToolCall, answer: SignalTask) -> None:
    """Send the event that a call waits for. Repeating the answer that it has does nothing.

    `answer` has the event's data and sender. Its task and its name are filled in here.

    Raises:
        NotPossible: the call has another answer, or no longer waits.
        InvalidInput: the answer edits an argument that it may not, or gives it a value that doesn't fit.
    """
    if not call.needs_approval:
        raise _refusal(call.id, "not one that needs an approval")
    task = decode(turn.task)
    scope, separator, _ = call.step.rpartition("/")
    name = scope + separator + call.event
    wait = next((step for step in await ask(TaskSteps(task)) if step.name == name), None)
    if wait is not None and wait.state == "succeeded":
        if approves(wait.result) != approves(answer.data) or edits_in(wait.result) != edits_in(answer.data):
            raise _refusal(call.id, "already answered otherwise")
        return
    if call.state != "asked" or turn.state != OPEN:
        raise _refusal(call.id, "no longer waiting")
    request = replace(answer, task=task, event=call.event, key=f"approve:{call.id}")
    # A call is in its chat a moment before it waits. An event that arrives in between is kept for it.
    if wait is not None:
        request = replace(request, event=wait.name, since=wait.started_at)
    try:
        await ask(request)
    except InvalidInput as error:
        if error.field == "idempotency_key":
            raise _refusal(call.id, "already answered otherwise") from None
        raise


def _refusal(call_id: str, state: str) -> NotPossible:
    return NotPossible("answer", f"the call {call_id!r:.80}", state, "read the chat again")
