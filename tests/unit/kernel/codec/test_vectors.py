"""Packing a vector loses nothing."""

import math
from array import array
from random import Random

import msgspec
import numpy as np
import pytest

from wsaios.kernel.codec.vectors import (
    MARK,
    Digits,
    Vector,
    as_list,
    from_array,
    from_float32,
    from_list,
    packed,
    unpacked,
)


def as_float32(value):
    return as_list(from_list(value))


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


@pytest.mark.parametrize("value", [[1, 2] * 16, [0.1, 1e39] * 16, [0.1, float("nan")] * 16, "AAAA" * 16, EXACT[:2]])
def test_only_a_long_list_of_floats_that_float32_can_hold_becomes_a_vector(value):
    assert from_list(value) is value


@pytest.mark.parametrize("numbers", [[0.1, 0.2] * 16, FLOAT32])
def test_a_vector_is_not_rounded_if_that_is_needless(numbers):
    assert from_list(numbers).tolist() == numbers


def test_stored_digits_keep_their_meaning_at_any_magnitude():
    patterns = [
        sign << 31 | power << 23 | low for sign in (0, 1) for power in range(1, 255) for low in (0, 1, 2**23 - 1)
    ]
    patterns += [RANDOM.randrange(1 << 23, 255 << 23) for _ in range(5000)]
    data = array("I", patterns).tobytes()
    numbers = list(array("f", data))
    assert Vector(data, Digits.ALL).tolist() == numbers
    assert Vector(data, Digits.SEVEN_PLACES).tolist() == [round(number, 7) for number in numbers]

    def significant(number, top_byte):
        step = 2.0 ** (2 * (top_byte & 0x7F) - 151)
        scale = float(10 ** max(0, math.ceil(-math.log10(step))))
        return round(number * scale) / scale

    shortened = Vector(data, Digits.SIGNIFICANT).tolist()
    assert shortened == list(map(significant, numbers, data[3::4], strict=True))
    assert array("f", shortened).tobytes() == data


@pytest.mark.parametrize("number", [math.nan, math.inf, -math.inf, -math.nan])
def test_numbers_that_json_lacks_never_become_a_vector(number):
    assert type(from_float32(array("f", [0.5, number]).tobytes())) is list
    assert type(from_float32(array("f", [3e38, -3e38]).tobytes())) is Vector


def test_arrays_of_float32_become_vectors_however_they_lie_in_memory():
    matrix = np.array(FLOAT32, np.float32).reshape(4, 96)
    for given in (matrix, matrix.T, matrix[:, ::2]):
        assert [row.tolist() for row in from_array(given)] == given.tolist()
    assert from_array(matrix[:, 0]).tolist() == matrix[:, 0].tolist()


@pytest.mark.parametrize(
    "value",
    [np.ones(20), np.ones(20, ">f4"), np.ones((2, 2, 2), "f4"), np.ones((2, 0), "f4"), np.zeros(2, "M8[s]"), b"abcd"],
)
def test_other_arrays_stay_as_they_are(value):
    assert from_array(value) is value


def test_a_list_among_the_bytes_of_a_vector_is_not_packed_again():
    data = msgspec.json.encode([0.5] * 101).ljust(408)
    assert packed(Vector(data, Digits.ALL).packed()) == Vector(data, Digits.ALL).packed()
