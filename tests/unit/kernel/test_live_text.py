"""A reader's copy of a live text, and its size limit."""

import json
import random

import pytest

from wsaios.kernel.tasks.live_text import PART_BYTES, LiveText, TextPiece, answer_piece


@pytest.mark.parametrize("seed", range(5))
def test_a_reader_catches_up_from_any_earlier_position(seed):
    chance = random.Random(seed)
    text = LiveText()
    written = {}
    shown = {}
    positions = {}
    for _ in range(500):
        name = chance.choice("abc")
        added = "".join(chance.choices("xé茶🍵", k=chance.randrange(3)))
        restart = name not in written or chance.random() < 0.3
        written[name] = added if restart else written[name] + added
        text.add(TextPiece(name, added, restart))
        if chance.random() < 0.3:
            for piece in text.after(positions):
                shown[piece.name] = piece.text if piece.restart else shown[piece.name] + piece.text
            positions = text.positions()
            assert shown == written
            assert text.after(positions) == []
            assert text.size_bytes == sum(PART_BYTES + len(part.encode()) for part in written.values())


def test_a_part_is_cut_between_characters_and_gets_no_gap():
    text = LiveText()
    text.add(TextPiece("a", "茶茶", restart=True), PART_BYTES + 5)
    text.add(TextPiece("a", "x"))
    assert text.after({}) == [TextPiece("a", "茶", restart=True, incomplete=True)]


def test_many_names_stay_within_the_limit():
    text = LiveText()
    for number in range(100):
        text.add(TextPiece(str(number), "", restart=True), 3 * PART_BYTES)
    assert [piece.incomplete for piece in text.after({})] == [False, False, False, True]


def test_the_rest_of_a_part_is_not_shown_without_its_beginning():
    text = LiveText()
    text.add(TextPiece("a", "the end"))
    assert text.after({}) == []


TEXT = {"type": "text", "text": "tea"}
REASONING = {"type": "reasoning", "content": [{"type": "text", "text": "hmm"}]}
MESSAGE = {"type": "message", "content": [{"type": "output_text", "text": "<think>hmm</think>tea"}]}
CALL = {"type": "function_call", "name": "brew", "arguments": "{}"}


@pytest.mark.parametrize(
    "result, shown",
    [
        ("tea", "tea"),
        ({"role": "assistant", "content": None, "tool_calls": [{}]}, ""),
        ({"choices": [{"message": {"content": "tea"}}]}, "tea"),
        ({"choices": [{"message": {"content": "<think>hmm</think>\n\ntea"}}]}, "tea"),
        ({"choices": [{"message": {"content": "hmm.</think>tea"}}]}, "tea"),
        ({"choices": [{"message": {"content": "hmm\n</think>\n\ntea"}}]}, "tea"),
        ({"choices": [{"message": {"content": "It ends with </think> here."}}]}, "It ends with </think> here."),
        ({"id": "r1", "model": "T", "output": ["5 V"]}, '{"id": "r1", "model": "T", "output": ["5 V"]}'),
        ({"id": "r1", "model": "T", "status": "incomplete", "usage": {}, "instructions": "secret", "output": []}, ""),
        ({"choices": [{"message": {"content": "<think>hmm"}}]}, ""),
        ({"choices": [{"message": {"content": [{"type": "thinking", "thinking": "hmm"}, TEXT]}}]}, "tea"),
        ({"choices": [{"message": {"role": "assistant", "reasoning_content": "hmm"}}]}, ""),
        ({"choices": [{"message": {"reasoning": "hmm"}, "finish_reason": "length"}]}, ""),
        ({"object": "text_completion", "choices": [{"text": "<think>hmm</think>tea"}]}, "tea"),
        ({"choices": [{"text": "tea", "finish_reason": "stop"}]}, "tea"),
        ({"object": "response", "instructions": "secret", "output": [REASONING, MESSAGE, CALL]}, "tea"),
        ({"id": "resp_1", "model": "small", "instructions": "secret", "output": [MESSAGE, MESSAGE]}, "teatea"),
        ({"object": "response", "instructions": "secret", "output": []}, ""),
        ("Close it with </think>.", "Close it with </think>."),
        ({"choices": [{"text": "a quiz"}]}, '{"choices": [{"text": "a quiz"}]}'),
        ({"instructions": "steep", "output": ["tea"]}, '{"instructions": "steep", "output": ["tea"]}'),
    ],
)
def test_the_text_of_a_stored_answer(result, shown):
    assert answer_piece("a", json.dumps(result).encode()).text == shown
