"""The wait for parallel branches to reach a tool's stored calls."""

import asyncio
from types import SimpleNamespace

from wsaios.sdk.agents.matching import Matching

STORED_CALL = "begin-refund@0123456789abcdef.1"


async def test_the_wait_ends_when_the_call_is_reached_and_leaves_no_waiter():
    matching = Matching()
    earlier = SimpleNamespace(ended={STORED_CALL: ""}, begun=set(), is_skipped=lambda _: False)
    asyncio.get_running_loop().call_soon(matching.reach, STORED_CALL)

    assert await matching.missed_call(earlier, "refund", None) is None
    assert not matching._waiters  # noqa: SLF001  # only memory would show it otherwise
