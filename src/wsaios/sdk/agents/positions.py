"""Check that the requests of a named conversation keep the positions by which they get their stored answers."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.durable import StepRecord
from wsaios.sdk.agents.block import Block
from wsaios.sdk.agents.given_up import was_given_up
from wsaios.sdk.agents.request_parts import API, USER_MESSAGE, changed_parts, history_of

_GUARDRAIL_FIRST: Final = "let a guardrail end before the agent starts, as with run_in_parallel=False"


@contextmanager
def without_overlap(block: Block) -> Iterator[None]:
    """Follow a request while it is in progress. Raise `InvalidInput` if its position would depend on timing."""
    # A tool that the model has asked for numbers its own requests, so it can run beside other such tools.
    scope = block.scope()
    while scope and scope not in block.call.asked_tools:
        scope = scope.rpartition("/")[0]
    if block.conversation is not None and scope in block.asking:
        reason = (
            f"two requests of {block.conversation!r} overlap, so they cannot be matched by position; run each "
            f"sub-agent in a tool that is marked with @step, {_GUARDRAIL_FIRST}, or give each parallel run its own "
            "block and name, including guardrails that run beside each other"
        )
        raise InvalidInput("conversation", reason)
    block.peak_requests = max(block.peak_requests, len(block.asking) + 1)
    block.asking.append(scope)
    try:
        yield
    finally:
        block.asking.remove(scope)


def check_new_position(block: Block, name: str, parts: str) -> None:
    """Raise `InvalidInput` if a request without a stored answer has lost its earlier position to another one."""
    if (earlier_name := block.displaced.get(_content(name, parts))) is not None:
        raise _moved(name, earlier_name)


def check_changed_request(block: Block, step: StepRecord, parts: str) -> None:
    """Raise `InvalidInput`, or warn, if a stored answer may not fit the request that now has its position."""
    earlier = block.journal.earlier
    changes = changed_parts(step.arguments, parts)
    if API in changes:
        reason = (
            f"the request {step.name!r} went to another API before the function started again, so its stored answer "
            "does not fit. To ask again, replay the task from that step"
        )
        raise InvalidInput("conversation", reason)
    if USER_MESSAGE not in changes:
        return
    if was_given_up(earlier, step.name):
        reason = (
            f"the request {step.name!r} was given up before the function started again, and one with another message "
            f"has taken its position; {_GUARDRAIL_FIRST}. To ask again, replay the task from that step"
        )
        raise InvalidInput("conversation", reason)
    content = _content(step.name, parts)
    for earlier_name, earlier_parts in earlier.ended.items():
        if _content(earlier_name, earlier_parts) == content:
            raise _moved(step.name, earlier_name)
    block.displaced[_content(step.name, step.arguments)] = step.name
    block.warn(
        "got the stored answer for a position in its conversation, although the user's message has changed since "
        "the function last started. Get the message in a step, and create sessions and checkpointers inside the "
        "handler"
    )


def _content(name: str, parts: str) -> tuple[str, ...]:
    """Return what tells a request from the others of its conversation, wherever it stands and after any deploy."""
    return name.rpartition(".")[0], *history_of(parts)


def _moved(name: str, earlier_name: str) -> InvalidInput:
    reason = (
        f"the request at {name!r} was at {earlier_name!r} before the function started again, so requests would get "
        "each other's answers. Restore the earlier order of the requests, and replay the task. If the block loops over "
        "a list, get the list in a step. Use a new handler to add or remove a request, or to give each item its own "
        "block and name"
    )
    return InvalidInput("conversation", reason)
