"""What a type checker makes of `map`. mypy checks this file, and fails on an `ignore` that is not needed."""

from pathlib import Path
from typing import Any, assert_type

import wsaios
from wsaios.inference.serving.cost_estimates import Preview


class Frame:
    columns: list[str]


async def the_result_follows_the_input(frame: Frame, scheduler: wsaios.Scheduler, client: wsaios.Client) -> None:
    assert_type(wsaios.map(frame, model="chat", prompt="{text}", max_cost=1), Frame)
    assert_type(wsaios.map([{"text": "a"}], handler=str.upper), list[dict[str, Any]])
    assert_type(wsaios.map(Path("in.csv"), model="chat", price=(1, 2)), list[dict[str, Any]])
    assert_type(wsaios.map(frame, model="chat", dry_run=True), Preview)
    assert_type(await scheduler.map(frame, model="chat"), Frame)
    assert_type(client.map("in.csv", model="chat"), list[dict[str, Any]])


def a_dry_run_may_be_chosen_at_run_time(frame: Frame, client: wsaios.Client, *, dry_run: bool) -> None:
    assert_type(wsaios.map(frame, model="chat", dry_run=dry_run), Any)
    assert_type(client.map(frame, model="chat", dry_run=dry_run), Any)


def a_wrong_option_is_found(frame: Frame) -> None:
    wsaios.map(frame, model="chat", promt="{text}")  # type: ignore[call-overload]
    wsaios.map(frame, model="chat", max_cost="1")  # type: ignore[call-overload]
