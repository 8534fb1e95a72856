"""Which requests are refused because the ledger would store a credential."""

import pytest

from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.agents.credentials import refuse_credentials


def with_tool(**fields):
    return {"tools": [{"type": "mcp", **fields}]}


@pytest.mark.parametrize(
    "body, field",
    [
        ({"api_key": "secret"}, "api_key"),
        ({"data_sources": [{"parameters": {"authentication": {"key": "secret"}}}]}, "data_sources"),
        ({"input": [with_tool(token="secret")]}, "tools.mcp.token"),  # noqa: S106  # it must be refused
        (with_tool(Key="secret"), "tools.mcp.Key"),
        (with_tool(api_key="secret"), "tools.mcp.api_key"),
        (with_tool(container={"key": "secret"}), "tools.mcp.container.key"),
        (with_tool(servers=[{"key": "secret"}]), "tools.mcp.servers.key"),
        (with_tool(server_url="https://shop.invalid?k=secret"), "tools.mcp.server_url"),
        (with_tool(server_url="https://shop.invalid/s/9f8e7d6c5b4a"), "tools.mcp.server_url"),
    ],
)
def test_a_credential_is_refused_wherever_it_is(body, field):
    with pytest.raises(InvalidInput, match="credential") as refused:
        refuse_credentials(body)
    assert refused.value.field == field


@pytest.mark.parametrize(
    "body",
    [
        {"api_key": None},
        {"data_sources": [{"type": "azure_search"}]},
        {"input": "How does authentication work?"},
        {"tools": [{"type": "function", "key": "order"}]},
        with_tool(key=""),
        with_tool(filters={"key": "author"}),
        with_tool(server_label="shop", server_url="https://shop.invalid"),
    ],
)
def test_what_only_looks_like_a_credential_is_accepted(body):
    assert refuse_credentials(body) is None
