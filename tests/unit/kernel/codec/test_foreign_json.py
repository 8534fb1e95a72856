"""JSON with halves of surrogate pairs."""

import json
import random
import sys

import msgspec
import pytest

from wsaios.kernel.codec.foreign_json import SplitPairs, decode_foreign, decode_response


@pytest.mark.parametrize(
    "data, text",
    [
        (rb'"a\ud83d"', "a\ufffd"),
        (rb'"\uDE00\ud83d\ude00"', "\ufffd😀"),
        (rb'"\ud83d\ud83d\ude00"', "\ufffd😀"),
        (rb'"\\ud83d \ud83d"', "\\ud83d \ufffd"),
        (b'"\xff"', "\ufffd"),
        (r'"é\ud83d"', "é\ufffd"),
    ],
)
def test_what_utf_8_cannot_store_is_replaced(data, text):
    assert decode_foreign(data) == text


def test_a_half_inside_an_events_text_is_not_held_back():
    pairs = SplitPairs()
    texts = [decode_foreign(pairs.joined(event)) for event in (rb'"a\ud83d b"', rb'"\ude00"')]
    assert texts == ["a\ufffd b", "\ufffd"]


def test_invalid_json_still_raises():
    with pytest.raises(msgspec.DecodeError):
        decode_foreign(rb'{"a": "\ud83d')


def test_a_text_that_is_split_anywhere_arrives_whole_in_each_choice():
    rng = random.Random(1)
    for _ in range(200):
        texts = ["".join(rng.choices('a"\\😀🥐', k=6)) for _ in range(2)]
        units = [text.encode("utf-16-le") for text in texts]
        received = ["", ""]
        pairs = SplitPairs()
        while any(units):
            index = rng.randrange(2)
            size = 2 * rng.randint(1, 3)
            piece = units[index][:size].decode("utf-16-le", "surrogatepass")
            units[index] = units[index][size:]
            received[index] += decode_foreign(pairs.joined(json.dumps({"index": index, "text": piece}).encode()))[
                "text"
            ]
        assert received == texts


def test_a_response_may_have_the_numbers_that_only_python_writes():
    text = 'NaN "-Infinity" \\'
    data = json.dumps([text, float("-inf"), float("inf"), float("nan"), "\ud83d"]).encode()
    assert decode_response(data) == [text, -sys.float_info.max, sys.float_info.max, None, "\ufffd"]
