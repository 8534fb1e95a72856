"""The gateway of these tests, its two model servers, and the requests that the tests share."""

import json

from tests.acceptance.model_service import events

CONFIG = """
[models.chat]
model = "own"
[models.gpt]
model = "gpt-6-luna"
[models.routed]
model = "anthropic/claude-sonnet-5-6"
backend = "openai"
[models.claude]
backend = "anthropic"
model = "claude-sonnet-5-6"
conversation_memory_s = 0
[models.haiku]
backend = "anthropic"
model = "claude-haiku-4-5"
[access.quotas.poor]
request_limit = "1/h"
[access.quotas]
monthly_tokens = {{ tokens = 0 }}
monthly_cost = {{ cost = 0 }}
unspent_cost = {{ cost = 1 }}
monthly_with_retry = {{ tokens = 0, retry = true }}
daily = {{ tokens = 0, period = "day" }}
daily_without_retry = {{ tokens = 0, period = "day", retry = false }}
no_waiting_tasks = {{ tokens = 1000, waiting = 0 }}
unspent = {{ tokens = 1000 }}
one_answer = {{ tokens = 5 }}
"""
HELLO = [{"role": "user", "content": "Hello"}]
CITY = {"type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]}
WEATHER = {"name": "weather", "description": "Tells the weather.", "input_schema": CITY}
SEARCH = {"type": "web_search_20250305", "name": "web_search"}
MARKER = {"cache_control": {"type": "ephemeral"}}
IMAGE = {"type": "image", "source": {"type": "base64", "media_type": "image/png", "data": "aW1hZ2U="}}
PDF = {"type": "document", "source": {"type": "base64", "media_type": "application/pdf", "data": "cGRm"}}


def text(words, **fields):
    return {"type": "text", "text": words, **fields}


def user(*blocks):
    return {"role": "user", "content": list(blocks)}


def request(**fields):
    return {"model": "chat", "max_tokens": 2000, "messages": HELLO} | fields


def ask(client, *, streamed=False, **fields):
    """Return the message that the anthropic package makes of an answer."""
    if not streamed:
        return client.messages.create(**request(**fields))
    with client.messages.stream(**request(**fields)) as stream:
        return stream.get_final_message()


def blocks_of(message):
    return [block.model_dump(exclude_none=True) for block in message.content]


def chat_stream(*deltas, finish_reason="stop", usage=None, **ending):
    chunks = [{"choices": [{"index": 0, "delta": delta}]} for delta in deltas]
    last = {"choices": [{"index": 0, "delta": {}, "finish_reason": finish_reason, **ending}]}
    return events(*chunks, last, {"choices": [], "usage": usage or {"prompt_tokens": 7}}, "[DONE]")


def events_in(response):
    """Return a stream's events without its pings, and check that each is named after its type."""
    assert response.status_code == 200, response.text
    parsed = []
    for lines in filter(None, response.text.split("\n\n")):
        name, data = lines.split("\n")
        parsed.append(json.loads(data.removeprefix("data: ")))
        assert name == f"event: {parsed[-1]['type']}"
    return [event for event in parsed if event["type"] != "ping"]
