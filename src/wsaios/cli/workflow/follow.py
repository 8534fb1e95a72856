"""Follows a workflow run until it finishes: with a live view on a terminal, otherwise with only a final report."""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any, Final, NoReturn, TypeVar

import typer

from wsaios.bootstrap.settings import Settings
from wsaios.cli.connect import warn_if_unowned
from wsaios.cli.errors import reporting_errors
from wsaios.cli.exit_codes import OK, SOME_FAILED, TRY_AGAIN
from wsaios.cli.terminal.output import only_json, print_json, print_lines
from wsaios.cli.terminal.streams import print_stderr
from wsaios.cli.workflow.views import path_lines, run_fields, run_json, step_json, step_lines
from wsaios.kernel.errors import LedgerOwned, LedgerUnavailable, NoOwner
from wsaios.kernel.views import RunView, StepView
from wsaios.registry.working_dir import lanes_from, ledger_flag, ledger_from
from wsaios.sdk.embedded.scheduler import Scheduler
from wsaios.sdk.handles import Run
from wsaios.sdk.identifiers import number_of
from wsaios.sdk.operations import Operations
from wsaios.sdk.remote.client import AsyncClient
from wsaios.sdk.remote.owner_lookup import live_owner
from wsaios.transport.retry import RETRY_S

T = TypeVar("T")
_FRAME_S: Final = 0.25
_OWNER_RETRY_S: Final = 0.1
_TAKEOVER_S: Final = 1.0
_DRAIN_NOTICE_S: Final = 1.0
_OWNER_NAME: Final = "workflow run"
_PAUSE_FACTOR: Final = 10
_LIVE_STEPS: Final = 30


Begin = Callable[[Any], Awaitable[Run]]
"""Starts or resumes a run through a scheduler or a client."""


def run_and_follow(
    ledger: str | None,
    origin: Path,
    begin: Begin,
    *,
    config: Path | None,
    limit: int,
    as_json: bool,
    detach: bool = False,
) -> NoReturn:
    """Start a run, follow it until it finishes, and exit. If no scheduler is running, this process runs one meanwhile.

    `origin` is the working directory in which the command was started, and `config` the scheduler's configuration file.
    """
    with reporting_errors(as_json=as_json), only_json() if as_json else nullcontext():
        work = _run_and_follow(
            ledger_from(origin, ledger), origin, config, begin, limit, as_json=as_json, detach=detach
        )
        view, lines, shown = run_loop(work)
    if as_json:
        print_json(shown)
    else:
        print_lines(lines)
        if "result" in shown:
            print_json(shown["result"])
    if view.stopped and not detach:
        _exit_at_cap(view, ledger)
    if view.state == "failed" and not view.parent:
        retry = f"wsaios workflow retry {view.id}{ledger_flag(ledger)}"
        print_stderr(f"a new run would repeat the finished steps; to keep them, correct the cause and run: {retry}")
    raise typer.Exit(SOME_FAILED if view.ended and view.state != "succeeded" else OK)


def watch_run(ledger: str | None, run_id: str, *, limit: int, as_json: bool) -> NoReturn:
    """Follow an existing run until it finishes or pauses at a cap, and exit."""
    with reporting_errors(as_json=as_json):
        view, lines, shown = run_loop(_follow_remote(ledger, attach_to(run_id), limit, as_json=as_json))
    if as_json:
        print_json(shown)
    else:
        print_lines(lines)
    if view.stopped:
        _exit_at_cap(view, ledger)
    raise typer.Exit(SOME_FAILED if view.state != "succeeded" else OK)


def _exit_at_cap(view: RunView, ledger: str | None) -> NoReturn:
    at = ledger_flag(ledger)
    how = "raise that cap" if view.parent else f"wsaios workflow run {view.id} --max-cost AMOUNT{at}"
    if (view.stopped_by or "").startswith("batch_") and not view.parent:
        how = f"wsaios batch resume {view.stopped_by} --max-cost AMOUNT{at}, then wsaios workflow run {view.id}{at}"
    total = " (AMOUNT includes what is already spent)" if "AMOUNT" in how else ""
    print_stderr(f"paused: {view.stopped}; to continue: {how}{total}")
    raise typer.Exit(TRY_AGAIN)


def run_loop(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine, on uvloop if it is installed."""
    from wsaios.registry.event_loop import loop_factory

    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        return runner.run(work)


def attach_to(run_id: str, max_cost: float | None = None) -> Begin:
    """Return a `Begin` that attaches to an existing run, and gives it this cap if there is one."""

    async def begin(operations: Any) -> Run:
        await operations.run_status(run_id)
        if max_cost is not None:
            await operations.update_run(run_id, max_cost=max_cost)
        return handle(operations, run_id)

    return begin


def handle(operations: Any, run_id: str) -> Run:
    """Return the handle of a run."""
    return Run(operations, number_of(run_id, "run"))


Report = tuple[RunView, list[str], dict[str, Any]]


async def _run_and_follow(
    ledger: str, origin: Path, config: Path | None, begin: Begin, limit: int, *, as_json: bool, detach: bool
) -> Report:
    run_id = ""

    async def begun(operations: Any) -> Run:
        nonlocal begin, run_id
        run = await begin(operations)
        begin = attach_to(run.id)
        run_id = run.id
        return run

    if detach:
        return await _follow_remote(ledger, begin, limit, as_json=as_json, detach=True)
    while True:
        owner = live_owner(ledger)
        if owner is not None:
            # Another `workflow run` command does not restart, so take over from it. A service may restart, and has
            # handlers and lanes that this process lacks.
            command = owner.who == _OWNER_NAME
            try:
                return await _follow_remote(
                    ledger, begun, limit, as_json=as_json, retry_s=_TAKEOVER_S if command else RETRY_S
                )
            except NoOwner:
                if not command:
                    if run_id:
                        again = f"wsaios workflow run {run_id}{ledger_flag(ledger)}"
                        print_stderr(f"the scheduler has stopped; continue with: {again}")
                    raise
            continue
        scheduler = Scheduler(ledger, config=config, settings=Settings(lanes_from(origin), who=_OWNER_NAME))
        try:
            await scheduler.start()
        except LedgerOwned:
            # Another process took ownership first.
            await asyncio.sleep(_OWNER_RETRY_S)
            continue
        async with scheduler:
            return await _run_embedded(scheduler, ledger, begun, limit, as_json=as_json)


async def _run_embedded(scheduler: Scheduler, ledger: str, begin: Begin, limit: int, *, as_json: bool) -> Report:
    """Execute a run in this process's scheduler, then wait for any other work that the scheduler has started."""
    run = await begin(scheduler)
    try:
        shown = await _follow(scheduler, ledger, run.id, limit, quiet=as_json)
    except asyncio.CancelledError:
        print_stderr(f"stopped; nothing is lost, continue with: wsaios workflow run {run.id}{ledger_flag(ledger)}")
        raise
    if shown[0].stopped:
        # Its running steps may be waiting for work that the cap holds back.
        return shown
    drained = asyncio.ensure_future(scheduler.drain())
    try:
        await asyncio.wait((drained,), timeout=_DRAIN_NOTICE_S)
        if not drained.done():
            print_stderr("the run has finished; waiting for other tasks that started here (Ctrl-C requeues them)")
        await drained
    except asyncio.CancelledError:
        # Ctrl-C ends only this wait; the run's result is still printed.
        drained.cancel()
    return shown


async def _follow_remote(
    ledger: str | None, begin: Begin, limit: int, *, as_json: bool, detach: bool = False, retry_s: float = RETRY_S
) -> Report:
    """Follow a run through a client, waiting up to `retry_s` seconds for a scheduler that has become unavailable."""
    async with AsyncClient(ledger) as client:
        run = await begin(client)
        if detach:
            view = await client.run_status(run.id)
            warn_if_unowned(ledger, view)
            return view, [f"{run.id} {view.state}"], {"run": run_json(view)}
    async with AsyncClient(ledger, retry_s=retry_s) as client:
        try:
            return await _follow(client, ledger, run.id, limit, quiet=as_json)
        except asyncio.CancelledError:
            print_stderr(f"stopped watching; the run continues: wsaios workflow show {run.id}{ledger_flag(ledger)}")
            raise


async def _follow(operations: Operations, ledger: str | None, run_id: str, limit: int, *, quiet: bool) -> Report:
    end = asyncio.ensure_future(_end_or_stop(operations, run_id))
    try:
        if not quiet and sys.stderr.isatty():
            await _draw_live(operations, run_id, end)
        else:
            with suppress(LedgerUnavailable):
                if (
                    (view := await operations.run_status(run_id)).state == "paused"
                    and not view.stopped
                    and view.max_cost is None
                ):
                    resume = f"wsaios workflow resume {run_id}{ledger_flag(ledger)}"
                    print_stderr(f"{run_id} is paused; resume it with: {resume}")
        view = await end
    finally:
        end.cancel()
    steps = await operations.run_steps(run_id)
    lines = [*run_fields(view, steps), "", *step_lines(view, steps, limit), *path_lines(steps)]
    shown: dict[str, Any] = {"run": run_json(view), "steps": [step_json(step) for step in steps]}
    if view.state == "succeeded":
        shown["result"] = await operations.run_result(run_id)
    return view, lines, shown


async def _end_or_stop(operations: Operations, run_id: str) -> RunView:
    """Wait until a run has finished or has paused at a cap."""
    end = asyncio.ensure_future(operations.run_end(run_id))
    try:
        while not (await asyncio.wait((end,), timeout=_FRAME_S))[0]:
            with suppress(LedgerUnavailable):
                view = await operations.run_status(run_id)
                if view.stopped:
                    return view
        return await end
    finally:
        end.cancel()


async def _draw_live(operations: Operations, run_id: str, end: "asyncio.Future[RunView]") -> None:
    """Redraw the run until it finishes.

    Large runs are redrawn less often, so that polling takes at most 10 % of the time.
    """
    from rich.console import Console
    from rich.live import Live
    from rich.text import Text

    console = Console(stderr=True)
    with Live(console=console, auto_refresh=False, transient=True) as live:
        while not end.done():
            began = time.monotonic()
            try:
                view = await operations.run_status(run_id)
                steps = await operations.run_steps(run_id)
            except LedgerUnavailable as error:
                # The run continues meanwhile. If the outage is permanent, `end` raises.
                lines = [f"waiting for the ledger: {error.reason}"]
            else:
                room = max(5, min(_LIVE_STEPS, console.height - 12))
                lines = [*run_fields(view, steps), "", *step_lines(view, _visible_steps(steps, room), room)]
            live.update(Text("\n".join(lines), no_wrap=True, overflow="ellipsis"), refresh=True)
            pause_s = max(_FRAME_S, _PAUSE_FACTOR * (time.monotonic() - began))
            await asyncio.wait((end,), timeout=pause_s)


def _visible_steps(steps: list[StepView], room: int) -> list[StepView]:
    """Select at most `room` consecutive steps, around the first one that is running."""
    left = [index for index, step in enumerate(steps) if step.state not in {"succeeded", "skipped"}]
    at = next((index for index in left if steps[index].state in {"running", "retrying"}), left[0] if left else 0)
    first = max(0, min(at - room // 4, len(steps) - room))
    return steps[first : first + room]
