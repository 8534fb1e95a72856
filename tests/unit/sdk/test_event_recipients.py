"""An event names a run or a tenant, or else is the owner's."""

from inspect import unwrap
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ids import encode
from wsaios.sdk.operations import Operations

RUN = encode(1, "run")
signal = unwrap(Operations.signal)


@pytest.mark.parametrize("options, run, tenant", [({}, 0, ""), ({"run": RUN}, 1, ""), ({"tenant": "acme"}, 0, "acme")])
async def test_a_signal_is_sent_to_its_run_or_tenant(options, run, tenant):
    request = await signal(SimpleNamespace(_send=AsyncMock(side_effect=lambda sent: sent)), "paid", **options)
    assert (request.run, request.tenant) == (run, tenant)


async def test_a_signal_cannot_name_both():
    with pytest.raises(InvalidInput, match="leave it out when you name a run"):
        await signal(None, "paid", run=RUN, tenant="acme")
