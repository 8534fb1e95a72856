"""The conversation that WSAIOS and DBOS both hold. It runs in the peers' environment too."""

from collections.abc import Awaitable, Callable
from typing import Final

from openai.types.chat import ChatCompletion, ChatCompletionMessageParam

MODEL: Final = "chat"
_PAGE: Final = "the tea was great " * 57

Messages = list[ChatCompletionMessageParam]


async def converse(ask: Callable[[Messages], Awaitable[ChatCompletion]], turns: int) -> int:
    """Send the whole conversation in each turn, with a new message of 1 KiB. Return the number of answers."""
    messages: Messages = []
    for turn in range(turns):
        messages.append(_question(turn))
        messages.append(_answer(await ask(messages)))
    return _count_answers(messages)


def sync_converse(ask: Callable[[Messages], ChatCompletion], turns: int) -> int:
    """Do the same as `converse`, without an event loop."""
    messages: Messages = []
    for turn in range(turns):
        messages.append(_question(turn))
        messages.append(_answer(ask(messages)))
    return _count_answers(messages)


def _question(turn: int) -> ChatCompletionMessageParam:
    return {"role": "user", "content": f"{turn}: {_PAGE}"}


def _answer(completion: ChatCompletion) -> ChatCompletionMessageParam:
    return {"role": "assistant", "content": completion.choices[0].message.content}


def _count_answers(messages: Messages) -> int:
    return sum(bool(message.get("content")) for message in messages[1::2])
