"""Send chats to a real server: one with a stopped tool, which its template must accept, and one that outgrows it."""

import asyncio

from anthropic import AsyncAnthropic
from openai import AsyncOpenAI

from tests.integration.sdk.chats import shop
from tests.outside.servers import MODEL, llama_cpp
from wsaios import Context, Scheduler
from wsaios.clients import async_http_client, durable
from wsaios.kernel.errors import TaskFailed

APIS = ("chat_completions", "responses", "messages")
_SCHEMA = {"type": "object", "properties": {"city": {"type": "string"}}}
_TOKENS = 16
_WINDOW_TOKENS = 256
_TURNS = 9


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


async def _input_tokens(api, history, names=("ship",), limit=_TOKENS):
    """Return the input tokens of a request that offers the tools with these names."""
    if api == "messages":
        create = AsyncAnthropic(api_key="unused", http_client=async_http_client()).messages.create
        tools = [{"name": name, "input_schema": _SCHEMA} for name in names]
        usage = (await create(model="messages", messages=history, tools=tools, max_tokens=limit)).usage
        return usage.input_tokens + (usage.cache_read_input_tokens or 0)
    client = AsyncOpenAI(api_key="unused", http_client=async_http_client())
    functions = [{"name": name, "parameters": _SCHEMA} for name in names]
    if api == "responses":
        tools = [{"type": "function", **function} for function in functions]
        response = await client.responses.create(model=MODEL, input=history, tools=tools, max_output_tokens=limit)
        return response.usage.input_tokens
    tools = [{"type": "function", "function": function} for function in functions]
    answer = await client.chat.completions.create(model=MODEL, messages=history, tools=tools, max_tokens=limit)
    return answer.usage.prompt_tokens


def long_chat_problems(folder):
    """Return what is wrong when a chat outgrows the window of a server of its own, for each form of the history."""
    folder.mkdir()
    with llama_cpp(folder, window_tokens=_WINDOW_TOKENS) as url:
        return asyncio.run(_long_chat_problems(folder, url))


async def _long_chat_problems(folder, url):
    problems = []
    async with Scheduler(f"sqlite:///{folder}/chats.db") as scheduler:
        scheduler.add_model(MODEL, base_url=url)
        scheduler.add_model("messages", backend="anthropic", base_url=url, model=MODEL)
        scheduler.add_handler("count", _count_input)
        for api in APIS:
            chat = scheduler.chat("count", api)
            try:
                sizes = [await (await chat.send(f"Order {turn} is late. " * 8)).result() for turn in range(_TURNS)]
            except TaskFailed as error:
                problems.append(f"a turn of a long chat as {api} has failed: {error}")
                continue
            print(f"  a long chat as {api}: {sizes} tokens", flush=True)
            if (sizes[1] - sizes[0]) * _TURNS < 2 * _WINDOW_TOKENS:
                problems.append(f"the long chat as {api} has not outgrown the window twice")
            if max(sizes[_TURNS // 2 :]) <= sizes[0]:
                problems.append(f"the later turns of a long chat as {api} have had no earlier ones")
    return problems


async def _count_input(context: Context, chat: str):
    history = await context.history(chat)
    with durable(context, conversation=chat):
        return await _input_tokens(chat, history, names=[], limit=1)
