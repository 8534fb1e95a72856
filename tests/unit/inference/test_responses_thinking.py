"""Thinking in a response that is translated from chat."""

import pytest

from wsaios.inference.formats.responses_api.events import EventWriter
from wsaios.inference.formats.responses_api.from_chat import translated
from wsaios.inference.formats.responses_api.messages import messages_of
from wsaios.inference.formats.responses_api.output import Output
from wsaios.inference.formats.responses_api.references import confined
from wsaios.kernel.ports.model import ModelOutput

NAMES = {"model": "m", "unique": "u", "created_s": 0}


def texts(items):
    return [(item["type"], part["text"]) for item in items for part in item["content"]]


@pytest.mark.parametrize("piece_chars", [1, 3, 100])
@pytest.mark.parametrize(
    "text, expected",
    [
        ('\n<think>1 < 2</think>\n\n{"a": 1}', [("reasoning", "1 < 2"), ("message", '{"a": 1}')]),
        ("<think>cut off at </th", [("reasoning", "cut off at </th")]),
        (" <th>a <think> tag</th>", [("message", " <th>a <think> tag</th>")]),
        ("<", [("message", "<")]),
    ],
)
def test_thinking_between_tags_is_no_part_of_the_output_text(text, expected, piece_chars):
    chat = ModelOutput({"choices": [{"message": {"content": text}}]}, "stop")
    whole = translated({}, chat, **NAMES).value
    assert texts(whole["output"]) == expected
    events = []
    writer = EventWriter(events.append, {}, **NAMES)
    for start in range(0, len(text), piece_chars):
        writer.text(0, text[start : start + piece_chars])
    writer.finish(whole)
    assert texts(events[-1]["response"]["output"]) == expected


@pytest.mark.parametrize("streamed", [False, True])
@pytest.mark.parametrize("thinking", ["", "The weather tool knows."])
def test_signed_thinking_returns_with_its_tool_call(thinking, streamed):
    blocks = [{"type": "thinking", "thinking": thinking, "signature": "abc"}]
    call = {"id": "c", "function": {"name": "weather", "arguments": "{}"}}
    message = {"reasoning_content": thinking, "tool_calls": [call], "thinking_blocks": blocks}
    output = Output(lambda *_: None, "u")
    for delta in [{name: value} for name, value in message.items()] if streamed else [message]:
        output.add_choice({"delta": delta})
    output.close("completed")
    (turn,) = messages_of(confined({"input": output.items}, own=()))
    assert turn["thinking_blocks"] == blocks
