"""`wsaios.map`, which runs a scheduler of its own in a background thread."""

import asyncio
import contextvars
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Literal, Unpack, overload

from wsaios.bootstrap.ledgers import ledger_url
from wsaios.kernel.errors import InvalidInput, LedgerOwned
from wsaios.kernel.message import option
from wsaios.ledger.location import is_service
from wsaios.sdk.batch.own_scheduler import OwnScheduler
from wsaios.sdk.batch.prompts import Preview
from wsaios.sdk.batch.reusable_rows import answered_rows
from wsaios.sdk.event_loop import loop_factory
from wsaios.sdk.map.job import MapJob
from wsaios.sdk.map.option_types import ListInput, MapOptions, Table, TableT
from wsaios.sdk.remote.client import Client
from wsaios.sdk.working_dir import ledger_from


@overload
def map(data: Table | ListInput, /, *, dry_run: Literal[True], **options: Unpack[MapOptions]) -> Preview: ...
@overload
def map(data: TableT, /, *, dry_run: Literal[False] = False, **options: Unpack[MapOptions]) -> TableT: ...
@overload
def map(
    data: ListInput, /, *, dry_run: Literal[False] = False, **options: Unpack[MapOptions]
) -> list[dict[str, Any]]: ...
def map(data: Any, /, *, dry_run: bool = False, **options: Unpack[MapOptions]) -> Any:
    """Run each row through a model or a function, and return the rows with their results.

    The call blocks and shows its progress, in a script or in a notebook. Results are stored in a ledger as they arrive.
    If Ctrl-C, a crash or `BatchStopped` interrupts it, repeat the same call to resume. ``from wsaios import *`` does
    not import this function.

    Args:
        data: a pandas or Polars DataFrame, an Arrow table, a list of dicts, or the path of a file. It is not changed.
        dry_run: True to run nothing, and return the first prompts and an estimate.
        **options: the options of ``wsaios batch run``, with underscores for dashes, such as `model`, `base_url`,
            `prompt`, `running`, `max_cost`, `token_budget`, `ledger`, `fresh` and `quiet`. `handler` and `then` also
            accept functions. `schema` also accepts a pydantic class, a dataclass or a dict. `params` and `map` are
            dicts, and `price` is a pair of the input price and the output price. `retry_failed` runs the failed rows of
            an earlier call again. `attach` names one or more columns that hold images or PDFs, as paths, URLs or bytes.
            `hold`, `on_stop`, `reuse` and `store_columns` work as in `submit_many`.

    Returns:
        The rows in the same kind of object as `data`, or in a list if `data` is a path. They keep their order and
            index.
        The columns ``result`` and ``error`` are added, and one for each field of the schema. If the data already has a
            column with such a name, the new one gets the prefix ``result_``.

    Raises:
        BatchStopped: the batch reached a cap, or the provider is down or refuses the calls. The error's `rows` has the
            results so far.
        InvalidInput, UnknownHandler, UnknownModel: nothing has run.
        LedgerOwned: another scheduler is running on the ledger. Use `Scheduler.map` or `Client.map`, or pass another
            `ledger`.
    """
    given: dict[str, Any] = {**options, "dry_run": dry_run}
    ledger = given.get("ledger")
    if isinstance(ledger, str | None) and is_service(url := ledger_url(ledger)):
        with Client(url) as client:
            return client.map(data, **given | {"ledger": None})
    job = MapJob(data, given)
    with job.reporting():
        plan = job.prepare()
        if plan.remote and plan.request.callee in job.call.functions:
            raise InvalidInput(option("handler"), "workers must import it, so give it as 'MODULE:FUNCTION'")
        if job.call.run.dry_run:
            return job.preview(plan.models.served.get, answered_rows(plan, job.call.run.ledger))
        if plan.checked.rows:
            _in_background(_run(job), lambda: job.note(_stopping(job)))
        return job.rows()


async def _run(job: MapJob) -> None:
    plan, options = job.plan, job.call.run
    scheduler = OwnScheduler(plan, ledger_from(plan.folder, options.ledger), options.grace_s)
    try:
        await scheduler.start("wsaios.map")
    except LedgerOwned as error:
        error.add_note('Give wsaios.map another ledger, such as ledger="other.db", or use scheduler.map or client.map.')
        raise
    try:
        await job.run(scheduler)
    finally:
        await scheduler.stop()


def _stopping(job: MapJob) -> str:
    return f"stopping; running rows have {job.call.run.grace_s:g} s to finish, and the same call resumes"


def _in_background(work: Coroutine[Any, Any, None], on_interrupt: Callable[[], None]) -> None:
    """Run `work` on an event loop in another thread, since this one may have a running loop, and wait for it.

    An interrupt cancels the work, and is raised once that has ended. A second one is raised at once.
    """
    loop = (loop_factory() or asyncio.new_event_loop)()
    task, ended = loop.create_task(work), threading.Event()

    def run() -> None:
        with asyncio.Runner(loop_factory=lambda: loop):
            try:
                loop.run_until_complete(asyncio.wait([task]))
            finally:
                ended.set()

    # A notebook finds the cell for a thread's output through the context.
    threading.Thread(target=contextvars.copy_context().run, args=(run,), name="wsaios-map", daemon=True).start()
    try:
        _wait(ended)
    except BaseException:
        on_interrupt()
        with suppress(RuntimeError):  # the loop has closed already
            loop.call_soon_threadsafe(task.cancel)
        _wait(ended)
        raise
    task.result()


def _wait(ended: threading.Event) -> None:
    # A wait without a timeout misses a signal that arrives just before it, or that another thread receives.
    while not ended.wait(0.1):
        pass
