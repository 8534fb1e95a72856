"""Packing a vector loses nothing."""

from array import array
from random import Random

import msgspec
import pytest

from wsaios.kernel.codec.vectors import MARK, as_float32, packed, unpacked

RANDOM = Random(1)
EXACT = [RANDOM.gauss(0, 0.03) for _ in range(384)]
FLOAT32 = list(array("f", EXACT))
VECTOR = msgspec.json.encode(as_float32(EXACT))


@pytest.mark.parametrize(
    "numbers", [as_float32(EXACT), FLOAT32, [round(number, 6) for number in EXACT], [0.5, -0.0] * 192]
)
@pytest.mark.parametrize("form", [b"%b", b"[%b]", b"\x1e%b", b'[%b,null,{},["",false]]'])
def test_a_vector_takes_four_bytes_for_each_number_wherever_it_stands(numbers, form):
    text = form % msgspec.json.encode(numbers)
    assert len(packed(text)) < 4 * 384 + 40
    assert unpacked(packed(text)) == text


@pytest.mark.parametrize("value", [EXACT, [0.5, 1] * 99, [1.5, 1e39] * 99, ["1.5"] * 99, "[1.5 " * 99 + "]", {"a": []}])
def test_anything_that_float32_would_change_is_stored_as_it_is(value):
    text = msgspec.json.encode(value)
    assert packed(text) == text


def test_the_vectors_of_several_stages_are_all_read():
    assert unpacked(b"{}\x1e" + packed(VECTOR) + b"\x1e" + packed(VECTOR)) == b"{}\x1e" + VECTOR + b"\x1e" + VECTOR


@pytest.mark.parametrize("data", [MARK, MARK + b"\xff" * 20])
def test_bytes_that_only_begin_like_a_vector_are_returned(data):
    assert unpacked(data) == data


def test_rounding_moves_a_number_by_at_most_the_precision_of_float32():
    assert as_float32(EXACT) == pytest.approx(EXACT, rel=2**-23, abs=0)
    assert as_float32(EXACT) != EXACT
    assert list(array("f", as_float32(EXACT))) == FLOAT32


def test_numbers_of_any_magnitude_are_packed_after_rounding():
    numbers = [sign * 2.0**power * factor for power in range(-120, 120) for factor in (1, 1.1) for sign in (1, -1)]
    rounded = as_float32([-0.0, *numbers])
    assert rounded[1:] == pytest.approx(numbers, rel=9e-8, abs=0)
    text = msgspec.json.encode(rounded)
    assert MARK in packed(text)
    assert unpacked(packed(text)) == text


def test_a_providers_numbers_take_little_more_text_after_rounding():
    sent = [float(f"{number:.8g}") for number in FLOAT32]
    assert len(msgspec.json.encode(as_float32(sent))) < 1.1 * len(msgspec.json.encode(sent))


@pytest.mark.parametrize(
    "value", [[1, 2] * 16, [0.1, 1e39] * 16, [0.1, float("nan")] * 16, "AAAA" * 16, EXACT[:2], [0.1, 0.2] * 16, FLOAT32]
)
def test_a_value_is_not_rounded_if_that_is_needless_or_impossible(value):
    assert as_float32(value) is value
