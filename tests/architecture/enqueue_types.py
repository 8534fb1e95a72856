"""What a type checker makes of `enqueue`. mypy checks this file, and fails on an `ignore` that is not needed."""

from typing import assert_type

import wsaios
from wsaios.sdk.client.blocking import BlockingTask

scheduler = wsaios.Scheduler()


@scheduler.handler()
def send_mail(to: str, priority: int = 0) -> None: ...


@scheduler.handler()
async def summarize(context: wsaios.Context, text: str) -> None: ...


async def right_calls_pass(client: wsaios.Client, async_client: wsaios.AsyncClient) -> None:
    assert_type(await scheduler.enqueue(send_mail, "ada", priority=1), wsaios.Task[None])
    assert_type(await async_client.with_options(priority=1).enqueue(summarize, text="a"), wsaios.Task[None])
    assert_type(client.enqueue(summarize, "a"), BlockingTask[None])
    assert_type(scheduler.blocking.enqueue(send_mail, to="ada"), BlockingTask[None])


def wrong_calls_are_found(client: wsaios.Client) -> None:
    client.enqueue(send_mail)  # type: ignore[call-overload]
    client.enqueue(send_mail, too="ada")  # type: ignore[call-overload]
    client.enqueue(send_mail, to=1)  # type: ignore[call-overload]
    client.with_options(priority=1).enqueue(summarize, text=1)  # type: ignore[call-overload]
