"""The suite's handlers in Ray actors. An actor takes seconds to start, so all tests share one for each lane."""

import asyncio
import os
import threading
import time
from contextlib import contextmanager
from pathlib import Path

from tests.conformance.engine.local import LocalRig
from tests.conformance.engine.remote import JoiningRouter, engine_without_scheduler, no_load
from tests.conformance.engine.rig import LANES, MAX_RESULT_BYTES, NOW_US
from tests.servers.ray import served_ray
from wsaios.config.sections.lanes import RemoteLane
from wsaios.config.sections.ray_lane import RayLane
from wsaios.engines.local.engine import LocalEngine
from wsaios.engines.local.tracker import silent
from wsaios.engines.ray.transport import RayTransport
from wsaios.engines.remote.messages import Offer, Registration
from wsaios.engines.remote.worker import Worker
from wsaios.kernel.tasks.task import HandlerSpec

SETTINGS = {"heartbeat_s": 0.05, "missed_heartbeats": 10_000}


class Gate:
    """Stands in for the rig's events in an actor: it is set while the test keeps a file."""

    def __init__(self, path):
        self.is_set = path.exists

    def wait(self):
        while not self.is_set():
            time.sleep(0.002)


class AsyncGate(Gate):
    async def wait(self):
        while not self.is_set():  # noqa: ASYNC110
            await asyncio.sleep(0.002)


class InActor(LocalRig):
    """The program of an actor. Its handlers log their calls to a file."""

    def __init__(self, setup, name, transport):
        super().__init__()
        folder, lane = Path(setup.ray.file).parent, setup.lane
        self._opened, self._opened_to_threads = AsyncGate(folder / "open"), Gate(folder / "open")
        self._log = os.open(folder / "calls", os.O_WRONLY | os.O_APPEND)
        handlers = self.engine._handlers  # noqa: SLF001
        names = [each.name for each in handlers if each.name.endswith(f"@{lane}")]
        offer = Registration(LANES[lane].slots, {each: Offer(HandlerSpec(each, lane)) for each in names})
        settings = {"max_result_bytes": MAX_RESULT_BYTES, "grace_s": 0.05, "now_us": lambda: NOW_US}
        local = LocalEngine(handlers, {lane: LANES[lane]}, **settings)
        options = {"lanes": dict.fromkeys(names, lane), "registration": lambda: offer, "measure": no_load}
        self.worker = Worker(name, lane, RemoteLane("ray", **SETTINGS), transport, local, **options)
        self.run = self.worker.run

    def signal(self, key):
        os.write(self._log, f"{key}\n".encode())


class KeptOpen:
    """Lends each test a transport that stays open on another thread's event loop."""

    def __init__(self, transport, loop):
        self.transport, self._loop, self._deliver, self._lock = transport, loop, None, threading.Lock()
        self.heard = threading.Event()

    @property
    def connected(self):
        return self.transport.connected

    def deliver(self, message):
        self.heard.set()
        with self._lock:
            if self._deliver is not None:
                self._deliver(message)

    async def open(self, deliver):
        self._deliver = deliver

    def send(self, worker, message):
        self._loop.call_soon_threadsafe(self.transport.send, worker, message)

    def forget(self, worker):
        self._loop.call_soon_threadsafe(self.transport.forget, worker)

    async def close(self):
        with self._lock:
            self._deliver = None


@contextmanager
def served_actors(folder):
    """Start a cluster with an actor for each lane, and yield their transports."""
    (folder / "calls").touch()
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    with served_ray(folder, "--num-cpus=1") as address:
        (folder / "empty").mkdir()
        environment = {"working_dir": "empty"}
        ray = RayLane(address=address, detached=False, cpus=0, file=str(folder / "unread"), runtime_env=environment)
        config, ends = RemoteLane("ray", **SETTINGS, ray=ray), {}
        for lane in LANES:
            ends[lane] = end = KeptOpen(RayTransport(lane, config, silent, f"{__name__}:InActor"), loop)
            asyncio.run_coroutine_threadsafe(end.transport.open(end.deliver), loop).result()
        assert all(end.heard.wait(180) for end in ends.values())
        yield ends
        for end in ends.values():
            asyncio.run_coroutine_threadsafe(end.transport.close(), loop).result()
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


class RayRig(LocalRig):
    burst = 500

    def __init__(self, folder, ends):
        super().__init__()
        self._open = folder / "open"
        self._open.unlink(missing_ok=True)
        self._calls = (folder / "calls").open("rb", buffering=0)
        self._calls.seek(0, os.SEEK_END)
        self._listening = asyncio.create_task(self._listen())
        config = RemoteLane("ray", **SETTINGS)
        engines = {
            lane: engine_without_scheduler(lane, config, end, now_us=lambda: NOW_US) for lane, end in ends.items()
        }
        self.engine = JoiningRouter(engines, [], self._hear)

    def release(self):
        self._open.touch()

    def sink(self, reports):
        self._hear()
        return super().sink(reports)

    def _hear(self):
        self._rest += self._calls.read()
        super()._hear()

    async def _listen(self):
        while True:
            self._hear()
            await asyncio.sleep(0.002)

    async def close(self):
        try:
            await super().close()
        finally:
            self._listening.cancel()
            self._calls.close()
