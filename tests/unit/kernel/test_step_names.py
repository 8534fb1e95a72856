"""Reading the names that WSAIOS gives to steps."""

import pytest

from wsaios.kernel.functions.step_names import read_step_name

CALL = "refund@5c1f0e7a9b3d2c48.1"
TOOLSET = "clerk__function_toolset__<agent>"


@pytest.mark.parametrize(
    "name, label, purpose, tool",
    [
        ("fetch#2", "fetch#2", "", None),
        ("begin-import", "begin-import", "", None),
        ("mail ann@example.com", "mail ann@example.com", "", None),
        (CALL, "refund", "tool", "refund"),
        ("refund@T-1:5c1f0e7a9b3d2c48.12", "refund", "tool", "refund"),
        (f"ask@5c1f0e7a9b3d2c48.1/{CALL}", "ask/refund", "tool", "refund"),
        (f"{CALL}/fetch", "refund/fetch", "", None),
        (f"begin-{CALL}", "refund", "tool_start", None),
        (f"approve-{CALL}", "refund", "tool_approval", None),
        (f"{CALL} changed its context", "refund", "marker", None),
        (f"{CALL} returned an object", "refund", "marker", None),
        ("gpt@5c1f0e7a9b3d2c48.1 (abandoned)", "gpt", "marker", None),
        ("T-1:request.2 was taken up", "T-1", "marker", None),
        (f"{TOOLSET}.call_tool:refund@5c1f0e7a9b3d#2", "refund", "agent_tool", "refund"),
        (f"{TOOLSET}.get_tools", "get_tools", "agent_setup", None),
        ("clerk__clock@5c1f0e7a9b3d", "clerk", "agent_setup", None),
        ("clerk__start#2", "clerk", "agent_start", None),
        ("clerk__model.request#2", "clerk", "agent_request", None),
        ("clerk__output@5c1f0e7a9b3d", "clerk__output", "", None),
    ],
)
def test_a_name_has_a_label_and_a_purpose(name, label, purpose, tool):
    read = read_step_name(name)
    assert (read.label, read.purpose, read.tool) == (label, purpose, tool)
