from typing import get_args

from wsaios.access.rules import RULES
from wsaios.api.requests import AnyRequest


def test_every_request_has_a_rule():
    assert set(RULES) == set(get_args(AnyRequest))
