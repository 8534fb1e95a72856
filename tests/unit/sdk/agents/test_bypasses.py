"""Which ids in a history show that an answer came from an ordinary client."""

import pytest

from wsaios.sdk.agents.bypasses import ReceivedIds


@pytest.mark.parametrize(
    "item, has_gap",
    [
        ({"type": "function_call", "call_id": "call_2"}, True),
        ({"role": "assistant", "tool_calls": [{"id": "call_2"}]}, True),
        ({"role": "assistant", "content": [{"id": "call_2"}]}, True),
        ({"role": "assistant", "id": "call_22"}, False),
        ({"role": "assistant", "id": "made_2"}, False),
        ({"role": "assistant"}, False),
        ({"role": "user", "id": "call_2"}, False),
    ],
)
@pytest.mark.parametrize("field", ["messages", "input"])
def test_only_an_unknown_id_of_the_same_form_after_a_known_one_is_a_gap(field, item, has_gap):
    received = ReceivedIds()
    received.note(b'{"id": "call_1"}')
    known = {"role": "assistant", "id": "call_1"}

    assert received.has_gap({field: [known, item]}) == has_gap
    assert not received.has_gap({field: [item, known]})
