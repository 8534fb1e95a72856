"""Which arguments the answer to an approval edits."""

import pytest

from wsaios.kernel.functions.tool_approvals import edits_in


@pytest.mark.parametrize("approved, edits", [(True, {"amount": 40}), (False, {})])
def test_only_an_answer_that_approves_edits_arguments(approved, edits):
    assert edits_in({"approved": approved, "arguments": {"amount": 40}}) == edits
