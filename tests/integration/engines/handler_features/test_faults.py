"""The requests of a worker's calls when messages are lost or repeated, and when the leader changes."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from tests.conformance.engine.remote import Wire, WorkerEnd
from tests.integration.engines.cluster.helpers import TIMEOUT_S, joined
from tests.integration.engines.handler_features.sites import begin, loop_in_thread, run, with_remote_lane
from tests.polling import eventually
from wsaios import Scheduler
from wsaios.engines.invoke.leader import decoded_request
from wsaios.engines.local.tracker import silent
from wsaios.engines.remote.messages import Codec, Command, Heartbeat, Notice
from wsaios.engines.remote.request_messages import Requests
from wsaios.scheduler import requests
from wsaios.sdk.embedded.scheduler import view_of
from wsaios.sdk.lane_worker import WorkerApp, WorkerOptions, WorkerProgram


class Site(Wire):
    """A transport in memory. Once a request fits `cut_at`, its answer is lost until the next leader."""

    def __init__(self, folder):
        super().__init__()
        self.folder, self.cut_at, self.cut, self.withheld = folder, lambda _: False, None, False
        self._heartbeat = None
        self._notices, self._commands = (Codec("remote", b"", kind, silent) for kind in (Notice, Command))

    async def open(self, deliver):
        await super().open(deliver)
        if self._heartbeat:
            deliver(self._heartbeat)

    def send(self, worker, message):
        body = None if worker else self._notices.decode(message).body
        if isinstance(body, Heartbeat):
            self._heartbeat = message
        if isinstance(body, Requests):
            for each in body.new:
                if self.cut is None and self.cut_at(decoded_request(each.request)):
                    self.cut = each.id
        if worker and self.cut and self.cut in [each.id for each in self._commands.decode(message).answers.answers]:
            self.withheld = True
        else:
            super().send(worker, message)

    @asynccontextmanager
    async def leader(self):
        async with Scheduler(str(self.folder / "ledger.db"), config=self.folder / "wsaios.toml", grace_s=0) as leader:
            await joined(leader)
            yield leader
        if self.cut:
            self.cut = 0


@pytest.fixture
def site(tmp_path, monkeypatch):
    site = Site(tmp_path)
    monkeypatch.setattr("wsaios.bootstrap.remote_lanes.transports_of", lambda _: (lambda *_: site, None))
    with_remote_lane(tmp_path, 'engine = "celery"\nbroker = "redis://127.0.0.1:1/0"\n')
    config = tmp_path / "wsaios.toml"
    config.write_text(config.read_text().replace("heartbeat_s = 0.2", "heartbeat_s = 0.05"))
    # The module's own scheduler is started by other tests, so the worker gets a copy.
    names = {"__name__": "features_copy"}
    source = (tmp_path / "features.py").read_text().replace('handler(lane="process")', "handler()")
    exec(source, names)  # noqa: S102
    app = WorkerApp("features:scheduler", view_of(names["scheduler"]).registry, ())

    async def build():
        return WorkerProgram(str(config), tmp_path, WorkerOptions(slots=2), app, hosted=("w", WorkerEnd(site)))

    async def stop():
        program.worker.drain(0)

    with loop_in_thread() as start:
        program = start(build()).result()
        running = start(program.run())
        yield site
        start(stop()).result()
        running.result()


async def starts(leader, task):
    return [each.to_state for each in await leader.history(task.id)].count("running")


async def test_lost_and_repeated_messages_change_nothing(site):
    async with site.leader() as leader:
        site.faults = 0.15
        calls = [run(leader, handler, "count", {"key": "n", "times": 3}) for handler in ("coroutine", "thread")]
        *_, total = await asyncio.gather(*calls, run(leader, "coroutine", "total", {"rows": 3}))
        assert (leader.state.get("n"), total) == (6, [6, {"succeeded": 3}])
        assert len(await leader.tasks(handler="double")) == 3


@pytest.mark.parametrize("handler", ["coroutine", "thread"])
async def test_a_write_whose_answer_was_lost_is_not_applied_again_by_the_next_leader(site, handler):
    site.cut_at = lambda request: request.call.writes
    async with site.leader() as leader:
        task = await begin(leader, handler, "count", {"key": "n", "times": 2})
        await eventually(lambda: site.withheld)
    async with site.leader() as leader:
        await leader.result(task.id, timeout_s=TIMEOUT_S)
        assert leader.state.get("n") == 2
        assert await starts(leader, task) == 1


@pytest.mark.parametrize("kind", [requests.BatchRows, requests.BatchSeal, requests.FollowNext])
async def test_a_batch_of_subtasks_is_accepted_once_across_a_change_of_leader(site, kind):
    site.cut_at = lambda request: isinstance(request, kind)
    async with site.leader() as leader:
        task = await begin(leader, "coroutine", "total", {"rows": 3})
        await eventually(lambda: site.withheld)
    async with site.leader() as leader:
        assert await leader.result(task.id, timeout_s=TIMEOUT_S) == [6, {"succeeded": 3}]
        assert len(await leader.tasks(["succeeded"], handler="double")) == 3
        assert await starts(leader, task) == 1


async def test_a_subtask_is_accepted_once_across_a_change_of_leader(site):
    site.cut_at = lambda request: isinstance(request, requests.SubmitOne)
    async with site.leader() as leader:
        task = await begin(leader, "coroutine", "subtask", {"handler": "double", "arguments": {"number": 4}})
        await eventually(lambda: site.withheld)
    async with site.leader() as leader:
        assert await leader.result(task.id, timeout_s=TIMEOUT_S) == 8
        assert len(await leader.tasks(handler="double")) == 1


@pytest.mark.parametrize("handler", ["coroutine", "thread"])
async def test_the_next_leader_knows_that_waiting_parents_hold_no_slots(site, handler):
    async def all_wait():
        return len(await leader.tasks(handler="double")) == 2 and not (await leader.workers()).items[0].running

    given = {"handler": "double", "arguments": {"number": 4}, "delay_s": 3600}
    async with site.leader() as leader:
        parents = [await begin(leader, handler, "subtask", given) for _ in range(2)]
        await eventually(all_wait)
    async with site.leader() as leader:
        assert await (await leader.submit("double", {"number": 1})).result(TIMEOUT_S) == 2
        assert [(await leader.status(each.id)).state for each in parents] == ["running"] * 2


@pytest.mark.parametrize(
    "feature, given",
    [("count", {"key": "n", "times": 1}), ("subtask", {"handler": "double", "arguments": {"number": 1}})],
)
async def test_an_attempt_that_timed_out_is_refused(site, feature, given):
    gate = site.folder / "gate"
    async with site.leader() as leader:
        task = await begin(
            leader, "thread", "after", {"gate": str(gate), "feature": feature, "given": given}, timeout_s=0.05
        )
        await anext(leader.as_completed([task]))
        gate.touch()
        await eventually(gate.with_suffix(".error").exists)
        assert "has ended, timed out or been replaced" in gate.with_suffix(".error").read_text()
        assert (leader.state.get("n"), await leader.tasks(handler="double")) == (None, [])
