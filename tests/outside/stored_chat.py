"""Send the history of a chat with a stopped tool to a real server, whose chat template must accept it."""

import asyncio

from anthropic import AsyncAnthropic
from openai import AsyncOpenAI

from tests.integration.sdk.chats import shop
from tests.outside.servers import MODEL
from wsaios import Context, Scheduler
from wsaios.clients import async_http_client, durable
from wsaios.kernel.errors import TaskFailed

APIS = ("chat_completions", "responses", "messages")
_SCHEMA = {"type": "object", "properties": {"city": {"type": "string"}}}
_TOKENS = 16


def stored_chat_problems(folder, url):
    """Return what is wrong, for each form of the history."""
    return asyncio.run(_problems(folder, url))


async def _problems(folder, url):
    problems = []
    async with Scheduler(f"sqlite:///{folder}/chats.db") as scheduler:
        scheduler.add_model(MODEL, base_url=url)
        scheduler.add_model("messages", backend="anthropic", base_url=url, model=MODEL)
        scheduler.add_handler("support", _support)
        for api in APIS:
            shop.reset()
            try:
                alone, with_history = await shop.stop_while_shipping(scheduler.chat("support", api))
            except TaskFailed as error:
                problems.append(f"a chat's history as {api} was refused: {error}")
                continue
            print(f"  a chat's history as {api}: {with_history - alone} tokens", flush=True)
            if with_history - alone < 2 * _TOKENS:
                problems.append(f"the server has left out a part of a chat's history as {api}")
    return problems


async def _support(context: Context, chat: str):
    """Ship in the first turn. In the second, return the input tokens without and with the earlier turn."""
    history = await context.history(chat)
    with durable(context, conversation=chat):
        if len(history) == 1:
            return await shop.ship("Oslo")
        return [await _input_tokens(chat, history[-1:]), await _input_tokens(chat, history)]


async def _input_tokens(api, history):
    if api == "messages":
        create = AsyncAnthropic(api_key="unused", http_client=async_http_client()).messages.create
        tools = [{"name": "ship", "input_schema": _SCHEMA}]
        usage = (await create(model="messages", messages=history, tools=tools, max_tokens=_TOKENS)).usage
        return usage.input_tokens + (usage.cache_read_input_tokens or 0)
    client = AsyncOpenAI(api_key="unused", http_client=async_http_client())
    function = {"name": "ship", "parameters": _SCHEMA}
    if api == "responses":
        tools = [{"type": "function", **function}]
        response = await client.responses.create(model=MODEL, input=history, tools=tools, max_output_tokens=_TOKENS)
        return response.usage.input_tokens
    tools = [{"type": "function", "function": function}]
    answer = await client.chat.completions.create(model=MODEL, messages=history, tools=tools, max_tokens=_TOKENS)
    return answer.usage.prompt_tokens
