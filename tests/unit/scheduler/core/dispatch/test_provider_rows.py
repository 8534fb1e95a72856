"""Batches that use a provider's batch API, in simulated time."""

from random import Random

import pytest

from tests.unit.scheduler.core.dispatch.model_job import Job
from wsaios.kernel.costs.usage import Cap, Spend
from wsaios.kernel.ports.engine import Ended, Returned, Verdict
from wsaios.kernel.ports.events import ActOnJob, HandlerRegistered, Reported, RequeueRunning, SetQuotas
from wsaios.kernel.ports.job_actions import Admission, AdoptRows, OpenJob, RowSize, UpdateJob, WantRows
from wsaios.kernel.providers import provider_batch as pb
from wsaios.kernel.tasks.limit import REQUESTS, TASKS, Limit, Rate
from wsaios.kernel.tasks.task import HandlerSpec, ModelSpec, NewTask

HANDLER = "model/chat"
HOUR_S = 3600


class Provider(Job):
    """Plays the lane of provider batches. `sent` has the attempts that the core has dispatched to it."""

    def __init__(self, rows, limit=None, **definition):
        super().__init__(0, handler=HANDLER, slots=1000)
        self.specs[-1] = HandlerSpec(HANDLER, "default", limit=limit, model=ModelSpec(embeds=False, batch_api=True))
        self.step(HandlerRegistered(self.specs[-1]))
        self.batch = self.add(rows, NewTask(HANDLER, b""), provider_batch=True, **definition)
        self.tell(WantRows(self.batch, HANDLER, rows))
        self.sent = [
            (each.task, each.fence) for work in self.works if work.lane == pb.PROVIDER_LANE for each in work.attempts
        ]
        self.works = [work for work in self.works if work.lane != pb.PROVIDER_LANE]

    def tell(self, action):
        return self.ask(lambda token: ActOnJob(token, action))

    def open(self, refs, token="a"):  # noqa: S107
        where = {"backend": "openai", "endpoint": None, "account": ""}
        job = pb.Job(token=token, batch=self.batch, tenant="default", handler=HANDLER, **where)
        return self.tell(OpenJob(job, [RowSize(ref, 10, 90) for ref in refs]))

    def end_online_calls(self, call_s):
        self.now_us += round(call_s * 1e6)
        works, self.works = self.works, []
        ends = [Ended(each.task, each.fence, Verdict.SUCCEEDED, b"1") for work in works for each in work.attempts]
        self.step(Reported(None, ends))


@pytest.mark.parametrize("seed", range(12))
def test_stalled_provider_that_honours_a_cancellation_finishes_in_time(seed):
    rng = Random(seed)
    rows, call_s, limit_s = rng.randint(20, 450), rng.uniform(0.5, 20), rng.uniform(3, 9) * HOUR_S
    rates = {REQUESTS: Rate(rng.randint(5, 60), 60)} if seed % 2 else {}
    provider = Provider(rows, Limit(f"handler:{HANDLER}", {TASKS: rng.randint(2, 32)}, rates), finish_within_s=limit_s)
    job = provider.open(provider.sent).job
    provider.end_online_calls(call_s)
    if seed % 3 == 0:
        provider.restart()
        provider.tell(AdoptRows(set(provider.sent)))
    while not provider.core.cycle.provider_rows.is_late(provider.batch):
        provider.now_us = provider.core.wake_us()
        provider.step()
    assert provider.seconds >= limit_s / 2, "the provider gets most of the time"

    provider.now_us += round(rng.uniform(1, 600) * 1e6)
    done = rng.randrange(len(provider.sent))
    reports = [Ended(*ref, Verdict.SUCCEEDED, b"1") for ref in provider.sent[:done]]
    provider.tell(UpdateJob(job, [*reports, *(Returned(*ref) for ref in provider.sent[done:])], close=True))
    while provider.ended["succeeded"] < rows:
        assert all(work.lane != pb.PROVIDER_LANE for work in provider.works)
        if provider.works:
            provider.end_online_calls(call_s * rng.uniform(0.7, 1.4))
        else:
            provider.now_us = provider.core.wake_us()
            provider.step()
    assert provider.seconds <= limit_s


@pytest.mark.parametrize("replace_core", ["restart", "rebuild"])
def test_new_core_keeps_the_attempts_of_jobs_and_starts_the_others_again(replace_core):
    provider = Provider(5)
    provider.open(provider.sent[:3])
    provider.step(RequeueRunning())
    getattr(provider, replace_core)()
    provider.step()
    assert not provider.works
    provider.tell(AdoptRows(set(provider.sent[:3])))
    again = [each.task for work in provider.works for each in work.attempts]
    assert again == [task for task, _ in provider.sent[3:]]
    provider.step(Reported(None, [Ended(*ref, Verdict.SUCCEEDED, b"1") for ref in provider.sent]))
    assert provider.ended == {"succeeded": 3}


def test_jobs_reserve_a_tenants_quota_across_restarts():
    provider = Provider(10)
    provider.step(SetQuotas({"default": Cap(tokens=400)}))
    assert provider.open(provider.sent).job is None, "the totals are being loaded"
    assert provider.open(provider.sent).admitted == [0, 1, 2, 3]
    provider.restart()
    provider.step(SetQuotas({"default": Cap(tokens=600)}))
    provider.open(provider.sent[4:], "b")
    assert provider.open(provider.sent[4:], "b").admitted == [0, 1]


def test_rows_of_a_paused_batch_are_not_sent():
    provider = Provider(3)
    provider.act("pause")
    assert (provider.open(provider.sent), provider.works) == (Admission(None, [], []), [])
    provider.act("resume")
    assert [len(work.attempts) for work in provider.works] == [3]


@pytest.mark.parametrize("budget, most_jobs", [(5000, 6), (200_000, 6), (10**8, 1)])
@pytest.mark.parametrize("growth", [0, 40])
def test_attachments_are_measured_before_a_cap_relies_on_their_size(budget, most_jobs, growth):
    provider, spent, jobs = Provider(200, token_budget=budget), 0, 0
    tokens = {ref: 1000 + growth * at for at, ref in enumerate(provider.sent)}
    waiting = [RowSize(ref, 10, 5, images=1, attached_bytes=size) for ref, size in tokens.items()]
    while waiting and spent < budget:
        where = {"backend": "openai", "endpoint": None, "account": ""}
        job = pb.Job(token=str(jobs), batch=provider.batch, tenant="default", handler=HANDLER, **where)
        if (job := provider.tell(OpenJob(job, waiting)).job) is None:
            continue
        sent, waiting, jobs = [row.ref for row in waiting[: job.rows]], waiting[job.rows :], jobs + 1
        ends = [Ended(*ref, Verdict.SUCCEEDED, b"1", spend=Spend(1, tokens[ref], 0, tokens[ref])) for ref in sent]
        provider.tell(UpdateJob(job, ends, close=True))
        spent += sum(tokens[ref] for ref in sent)
        provider.restart()
    assert spent < budget + tokens[sent[-1]]
    assert jobs <= most_jobs


def test_rows_that_are_not_measured_yet_leave_half_of_a_cap_free():
    provider = Provider(40, token_budget=1_000_000)
    where = {"backend": "openai", "endpoint": None, "account": "", "tenant": "default", "handler": HANDLER}
    rows, sent = [RowSize(ref, 10, 5, images=1) for ref in provider.sent], 0
    for token in "abc":
        sent += len(provider.tell(OpenJob(pb.Job(token=token, batch=provider.batch, **where), rows[sent:])).admitted)
    assert sent == 10


def test_jobs_leave_a_part_of_the_tenants_quota_for_online_calls():
    provider = Provider(200)
    provider.step(SetQuotas({"default": Cap(tokens=10_000)}))
    provider.open(provider.sent)
    sent = len(provider.open(provider.sent).admitted)
    sent += len(provider.open(provider.sent[sent:], "b").admitted)
    provider.submit(NewTask(HANDLER, b'{"body": {"max_tokens": 100}}', transient=True))
    assert (sent, [len(work.attempts) for work in provider.works]) == (90, [1])
