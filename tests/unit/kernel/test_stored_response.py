"""The text in which a failure stores a provider's response."""

import pytest

from wsaios.kernel.providers.stored_response import StoredResponse, stored_response
from wsaios.kernel.tasks.task import Failure


@pytest.mark.parametrize("output", ["", "printed\nby the call"])
@pytest.mark.parametrize(
    "text, response",
    [
        ("Response: [502,null]", StoredResponse(502, None, {})),
        ('Response: [400,{"message":"a\\nOutput:"}]', StoredResponse(400, {"message": "a\nOutput:"}, {})),
        ('Response: [429,"busy"]\n{"retry-after":"20"}', StoredResponse(429, "busy", {"retry-after": "20"})),
    ],
)
def test_a_response_is_written_and_read_in_the_stored_format(text, response, output):
    assert response.as_traceback() == text
    assert stored_response(Failure("ApiError", "", text).with_output(output).traceback) == response


def test_an_ordinary_traceback_holds_no_response():
    assert stored_response("Traceback (most recent call last):\nResponse: [502,null]") is None


def test_a_damaged_response_has_no_status():
    assert stored_response('Response: [400,{"mess') == StoredResponse(0, None, {})
