"""The process that tries chats. The checks and the redirection of clients cover all of it, so it does nothing else."""

import asyncio
import logging
import os
import sys
import threading
from pathlib import Path
from typing import Final, NoReturn

import msgspec

from wsaios.engines.invoke.trying import TRIES, Try
from wsaios.kernel.errors import InvalidInput, WsaiosError
from wsaios.kernel.message import option
from wsaios.kernel.tasks.task import MODEL
from wsaios.ledger.location import refuse_file_of
from wsaios.scheduler.api.errors import encode_error
from wsaios.sdk.app_workers.application import Application
from wsaios.sdk.app_workers.worker_setup import TERMINAL_SIGNALS
from wsaios.sdk.client.redirection import clients_redirected
from wsaios.sdk.embedded.scheduler import Scheduler, view_of
from wsaios.sdk.embedded.standalone import IN_MEMORY
from wsaios.sdk.embedded.temporary import declared_models, on_temporary_ledger
from wsaios.sdk.trying.messages import Failed, Message, Plan, Sampled
from wsaios.sdk.trying.run import Report, TryRun
from wsaios.sdk.trying.sample import Copy, read_sample
from wsaios.system import signals

_STDOUT: Final = 1
_STDERR: Final = 2


def main() -> NoReturn:
    """Read a `Plan` from standard input, and write messages to standard output. What the app prints goes to stderr."""
    plan = msgspec.json.decode(sys.stdin.buffer.readline(), type=Plan)
    sys.path[:] = plan.path
    parent = os.fdopen(os.dup(_STDOUT), "wb")
    os.dup2(_STDERR, _STDOUT)
    threading.Thread(target=_exit_with_parent, name="wsaios-parent", daemon=True).start()
    # The rows report each failure.
    logging.getLogger("wsaios.tasks").setLevel(logging.CRITICAL)

    def report(message: Message) -> None:
        sys.stdout.flush()
        parent.write(msgspec.json.encode(message) + b"\n")
        parent.flush()

    # Ctrl-C reaches the parent too, which then ends this process.
    with signals.handling(lambda *_: None, *TERMINAL_SIGNALS):
        try:
            try_in_process(Application(plan.app, str(Path.cwd())).load_for_worker(plan.ledger), plan, report)
        except WsaiosError as error:
            report(Failed(encode_error(error)))
    # A thread of a stopped handler must not keep the process alive.
    os._exit(0)


def _exit_with_parent() -> None:
    os.read(sys.stdin.fileno(), 1)
    os._exit(0)


def try_in_process(scheduler: Scheduler, plan: Plan, report: Report) -> None:
    """Try the chats of a scheduler's ledger. That is opened only for reading, and closed before any handler runs."""
    if plan.out is not None:
        refuse_file_of(scheduler.url, Path(plan.out), option("out"))
    copies = read_sample(scheduler.url, plan, view_of(scheduler).registry.specs)
    params = {MODEL + name: model.params or {} for name, model in declared_models(scheduler).items()}
    rules = Try(plan.allow, plan.fresh_reads, params)
    TRIES.append(rules)
    try:
        with (
            on_temporary_ledger(scheduler, IN_MEMORY, None, has_triggers=False) as intake,
            clients_redirected(IN_MEMORY, intake.reserve),
        ):
            _check_handlers(scheduler, plan, copies)
            report(Sampled(len(copies)))
            report(asyncio.run(TryRun(scheduler, plan, rules, report).run(copies)))
    finally:
        TRIES.clear()


def _check_handlers(scheduler: Scheduler, plan: Plan, copies: list[Copy]) -> None:
    registry = view_of(scheduler).registry
    handlers = {copy.handler for copy in copies}
    registry.require([*handlers, plan.judge and MODEL + plan.judge])
    if plan.judge and registry.specs[MODEL + plan.judge].unpriced:
        reason = f"the judge {plan.judge} has no price; set one, which may be 0"
        raise InvalidInput(option("max_cost"), reason, code="no_price")
    for name in handlers:
        if registry.lanes[registry.specs[name].lane].kind == "process":
            reason = f"{name} runs in a process lane, where its calls can't be checked; name one in another lane"
            raise InvalidInput(option("handler"), reason)
