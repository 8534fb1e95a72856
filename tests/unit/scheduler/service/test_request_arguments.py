"""Arguments whose values stay JSON become the same payload as decoded ones, whose digest is stored."""

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from wsaios.definitions.calls import TaskBuilder
from wsaios.kernel.errors import InvalidInput
from wsaios.scheduler.service.request_arguments import arguments_of

SCALARS = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text()
VALUES = st.recursive(SCALARS, lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner), max_leaves=12)


@settings(derandomize=True, max_examples=100, deadline=None)
@given(st.dictionaries(st.text(), VALUES, max_size=4))
def test_raw_values_give_the_same_payload(arguments):
    data = msgspec.json.encode(arguments)
    builder = TaskBuilder(1 << 20)
    assert builder.encode(arguments_of(data, raw_values=True), None) == builder.encode(arguments_of(data), None)


def test_raw_values_are_normalized_and_checked_like_decoded_ones():
    assert arguments_of(b'{"body": { "a" : 1.50 }}', raw_values=True) == {"body": msgspec.Raw(b'{"a":1.5}')}
    with pytest.raises(InvalidInput, match="out of range"):
        arguments_of(b'{"body":1e999}', raw_values=True)


def test_raw_values_are_returned_as_json():
    assert arguments_of(b'{"body":{"a":null}}', raw_values=True) == {"body": msgspec.Raw(b'{"a":null}')}


@pytest.mark.parametrize("raw_values", [False, True])
@pytest.mark.parametrize(
    "data", [b"[]", b'{"a":NaN}', b'{"a":[1,}', b'{"a":' + b"[" * 5_000_000 + b"]" * 5_000_000 + b"}"], ids=range(4)
)
def test_what_is_not_a_json_object_is_refused(data, raw_values):
    with pytest.raises(InvalidInput, match="must be a JSON object"):
        arguments_of(data, raw_values=raw_values)
