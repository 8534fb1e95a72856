"""Put the labels or the schema before a row's text, where a provider's prompt cache can find them.

In a conversation, they go into the first user message, and the last message refers to them.
"""

from typing import Any, Final

from wsaios.definitions.json_schema import instruction_for
from wsaios.definitions.model_inputs import estimate_text_tokens

_MIN_TOKENS: Final = 100
"""A shorter instruction saves too little, and stays at the end. The row's length has no say, so all rows are alike."""
_REMINDER: Final = "Reply as the first message says."


def instruction_first(messages: list[dict[str, Any]], schema: dict[str, Any]) -> list[dict[str, Any]]:
    """Move what `with_instruction` has added to the start of the first user message, if it is long.

    Stored answers are found by the messages as they were, so call this only just before sending.
    """
    text = instruction_for(schema)
    if estimate_text_tokens(text) < _MIN_TOKENS:
        return messages
    users = [at for at, message in enumerate(messages) if message["role"] == "user"]
    # Requests for a correction may follow the message that has it.
    for at in users:
        if (rest := _without(messages[at].get("content"), text)) is not None:
            break
    else:
        return messages
    first = users[0]
    moved = [*messages]
    if not isinstance(messages[first].get("content"), str | list) or (at == first and not rest):
        return messages
    moved[at] = messages[at] | {"content": rest if at == first else _joined(rest, _REMINDER)}
    moved[first] = moved[first] | {"content": _joined(text, moved[first]["content"])}
    return moved


def _without(content: object, text: str) -> str | list[Any] | None:
    """Return a message's content without the text at its end; None if it does not end with it."""
    if isinstance(content, list):
        return content[:-1] if content[-1:] == [{"type": "text", "text": text}] else None
    return (
        content.removesuffix(text).removesuffix("\n\n") if isinstance(content, str) and content.endswith(text) else None
    )


def _joined(*contents: str | list[Any]) -> str | list[Any]:
    given = [content for content in contents if content]
    texts = [content for content in given if isinstance(content, str)]
    if len(texts) == len(given):
        return "\n\n".join(texts)
    return [
        part
        for content in given
        for part in ([{"type": "text", "text": content}] if isinstance(content, str) else content)
    ]
