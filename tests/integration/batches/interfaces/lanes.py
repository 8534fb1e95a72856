"""The kinds of lane in which the suite's models run. Ray's turn comes inside its namespaces; see test_on_ray.py."""

import asyncio
import os
import secrets
from contextlib import ExitStack, asynccontextmanager, contextmanager

import pytest

from tests.integration.batches.interfaces.ways import CONFIG
from tests.selection import sampled
from tests.servers.output import has_crash
from tests.servers.ray import INSIDE, check_isolated
from tests.servers.wsaios_serve import Served
from tests.servers.wsaios_worker import WorkerProcess
from wsaios.sdk.lane_worker import WorkerApp, WorkerOptions, WorkerProgram

LANES = ["ray"] if os.environ.get(INSIDE) else ["local", sampled("celery", pytest.mark.slow)]
_SLOTS = 8


def config_of(lane, fixture, handlers=("model/chat", "model/unpriced")):
    """Return the suite's configuration, with these handlers in a new lane of this kind."""
    if lane == "local":
        return CONFIG
    table = f'[lanes.lane{secrets.token_hex(3)}]\nengine = "{lane}"\nhandlers = {list(handlers)}\n'
    if lane == "ray":
        check_isolated()
        table += f"slots = {_SLOTS}\n"
    else:
        table += f'broker = "{fixture("redis_server").url}"\n'
    return f"{CONFIG}{table}heartbeat_s = 0.2\nmissed_heartbeats = 1000\n"


@contextmanager
def served_in(lane, folder, fixture):
    """Run a service, and a worker if its lane needs one."""
    (folder / "wsaios.toml").write_text(config_of(lane, fixture))
    env = {**fixture("shared_provider").environment, "no_proxy": "127.0.0.1"}
    with ExitStack() as stack:
        if lane == "celery":
            stack.enter_context(WorkerProcess(folder, "--slots", _SLOTS, env=env))
        yield (running := stack.enter_context(Served(folder, env=env)))
    assert not has_crash(running.output), running.output


@asynccontextmanager
async def worker_here(folder, app=None, handlers=()):
    """Run a worker in this process, which costs much less than starting one."""
    options = WorkerOptions(slots=_SLOTS, handlers=handlers)
    program = WorkerProgram(None, folder, options, app and WorkerApp("app:scheduler", app, ()))
    running = asyncio.ensure_future(program.run())
    try:
        yield program
    finally:
        program.worker.drain(0)
        await running
