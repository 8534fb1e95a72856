"""Batches of similar length, and the text of a streamed answer."""

import random

import pytest

from wsaios.inference.batching import padded_batches
from wsaios.inference.huggingface.answer import Answer


def test_rows_of_similar_length_share_a_batch():
    assert padded_batches([10, 500, 12, 490, 11], max_tokens=10_000, max_padding=64) == [[0, 4, 2], [3, 1]]


@pytest.mark.parametrize("seed", range(20))
def test_every_row_is_in_one_batch_within_the_limits(seed):
    chosen = random.Random(seed)
    lengths, added = ([chosen.randint(1, most) for _ in range(60)] for most in (300, 100))
    batches = padded_batches(lengths, 900, 50, added, 320)
    assert sorted(row for batch in batches for row in batch) == list(range(60))
    assert len(batches) < 60
    for batch in (each for each in batches if len(each) > 1):
        longest = max(lengths[row] for row in batch)
        assert longest + max(added[row] for row in batch) <= min(320, 900 / len(batch))
        assert sum(longest - lengths[row] for row in batch) <= 50


@pytest.mark.parametrize(
    "generated, stops, text, reason",
    [
        ("茶 tea\0 more", [], "茶 tea", "stop"),
        ("a END b", ["END", "b"], "a ", "stop"),
        ("EN ENEND", ["END"], "EN EN", "stop"),
        ("123456789 END", ["END"], "123456789 EN", "length"),
    ],
)
def test_streamed_pieces_join_to_the_answer(generated, stops, text, reason):
    answer = Answer(lambda tokens: bytes(tokens).decode(errors="replace"), {0}, stops, max_tokens=12)
    pieces = []
    for token in generated.encode():
        answer.add(token)
        pieces.append(answer.take_piece())
    last = answer.output(1)
    assert ("".join(pieces) + last.value, last.finish_reason) == (text, reason)
