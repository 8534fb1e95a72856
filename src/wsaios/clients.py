"""Make code that uses the ``openai`` or ``anthropic`` package durable, and keep it under the task's cap."""

from wsaios.sdk.agents.block import durable
from wsaios.sdk.agents.tools import idempotency_key, step
from wsaios.sdk.agents.transport import async_http_client, http_client

__all__ = ["async_http_client", "durable", "http_client", "idempotency_key", "step"]
