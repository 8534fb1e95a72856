"""The quick path relies on parts of uvicorn that have no public interface. These tests fail if one of them changes.

Then compare uvicorn's new code with `server/quick_path/protocol.py`, adapt that, and record the new digest.
"""

import ast
import inspect
from hashlib import sha256

import pytest
from uvicorn import Server
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol, RequestResponseCycle

from wsaios.server.quick_path.protocol import QuickRequest

DIGESTS = {
    HttpToolsProtocol: "807e7dcbebfe3cc2",
    RequestResponseCycle.send: "abdd8601b326a8da",
    Server.shutdown: "287fcc765b4fb49b",
}
BODY_FIELDS = {"body", "more_body"}
"""uvicorn uses them only while a body arrives, and a request is taken after that."""


@pytest.mark.parametrize("part", DIGESTS, ids=lambda part: part.__qualname__)
def test_the_code_that_the_quick_path_extends_or_imitates_is_unchanged(part):
    assert sha256(inspect.getsource(part).encode()).hexdigest()[:16] == DIGESTS[part]


def test_a_quick_request_has_all_that_the_protocol_uses_of_its_current_cycle():
    nodes = ast.walk(ast.parse(inspect.getsource(HttpToolsProtocol)))
    attributes = [node for node in nodes if isinstance(node, ast.Attribute)]
    used = {node.attr for node in attributes if ast.unparse(node.value) in {"self.cycle", "existing_cycle"}}

    assert "response_complete" in used
    assert used - BODY_FIELDS <= set(dir(QuickRequest(None, keep_alive=True)))
