"""A model call reserves its own input under every kind of cap, so long prompts cannot run far past it."""

import json
from random import Random

import pytest

from tests.unit.scheduler.core.dispatch.model_job import MODEL, Job
from wsaios.config.sections.prices import Price
from wsaios.definitions.batch_definitions import with_definition
from wsaios.kernel.costs.usage import Cap, Spend
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import (
    Act,
    HandlerRegistered,
    OpenBatch,
    Reported,
    Scope,
    SealBatch,
    SetQuotas,
    StageRows,
)
from wsaios.kernel.tasks.task import Batch, BatchState, Codec, HandlerSpec, NewTask
from wsaios.scheduler.core.dispatch.spending import input_sizes

SHORT, LONG = 40, 40_000
OUTPUT_TOKENS = 50
NANOCOST_PER_TOKEN = 1000


class Prompts(Job):
    """Single calls of a model, each billed by the length of its prompt. They end in a random order."""

    def __init__(self, seed=0, chars_per_token=4):
        super().__init__(0, handler=MODEL, slots=200, timeout_s=None)
        self.random = Random(seed)
        self.chars_per_token = chars_per_token
        self.length_of = {}
        self.tokens = self.peak = 0
        self.step(HandlerRegistered(HandlerSpec(MODEL, "default", price=Price(1, 1).price_list())))

    def cap(self, kind, tokens):
        """Set a cap, and return the options of the calls that are under it."""
        if kind != "task":
            self.step(SetQuotas({"*": Cap(tokens) if kind == "tokens" else Cap(None, tokens * NANOCOST_PER_TOKEN)}))
            return {}
        self.step(HandlerRegistered(HandlerSpec("parent", "default")))
        self.submit(NewTask("parent", b"{}", max_cost=tokens / 1e6))
        (parent,) = self.works.pop().attempts
        return {"lineage": self.core.table.lineages.below(self.core.table.tasks[parent.task])}

    def act_on_all(self, verb):
        self.ask(lambda token: Act(token, verb, Scope("all")))

    def send(self, lengths, filler="x", **options):
        tasks = [NewTask(MODEL, json.dumps({"prompt": filler * length}).encode(), **options) for length in lengths]
        self.submit(*tasks)
        self.length_of |= {task.id: length for task, length in zip(tasks, lengths, strict=True)}

    def pay(self):
        while self.works:
            self.peak = max(self.peak, len(self.works))
            (attempt,) = self.works.pop(self.random.randrange(len(self.works))).attempts
            read = self.length_of[attempt.task] // self.chars_per_token
            used = read + OUTPUT_TOKENS
            self.tokens += used
            spend = Spend(1, read, OUTPUT_TOKENS, used, used * NANOCOST_PER_TOKEN)
            self.step(Reported(None, [Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED, b"1", spend=spend)]))


def lengths_in(order, random):
    shorts, longs = [SHORT] * 60, [LONG] * 40
    if order == "shuffled":
        return random.sample(shorts + longs, 100)
    if order == "any length":
        return shorts + [random.randint(SHORT, LONG) for _ in range(80)]
    return shorts + longs if order == "short first" else longs[:2] + shorts + longs


@pytest.mark.parametrize("chars_per_token", [2, 4])
@pytest.mark.parametrize("order", ["short first", "long first", "shuffled", "any length"])
@pytest.mark.parametrize("kind", ["tokens", "cost", "task"])
def test_spending_passes_a_cap_by_less_than_two_calls_in_any_order(kind, order, chars_per_token):
    for seed in range(3):
        job = Prompts(seed, chars_per_token)
        cap = job.random.randint(60_000, 200_000)
        job.send(lengths_in(order, job.random), **job.cap(kind, cap))
        job.pay()
        assert cap <= job.tokens < cap + 2 * LONG // chars_per_token


def test_long_prompts_that_arrive_one_by_one_reserve_the_quota():
    job = Prompts()
    job.cap("cost", 50_000)
    job.send([SHORT] * 30)
    job.pay()
    for _ in range(30):
        job.send([LONG])
    job.pay()
    assert 50_000 <= job.tokens < 70_000


def test_prompts_that_waited_during_a_restart_are_measured():
    job = Prompts()
    job.cap("tokens", 1)
    job.send([SHORT] * 30 + [LONG] * 30)
    job.pay()
    job.act_on_all("pause")
    job.restart()
    job.cap("tokens", 50_000)
    job.act_on_all("resume")
    job.pay()
    assert 50_000 <= job.tokens < 70_000


def test_long_prompts_run_together_far_from_the_cap():
    job = Prompts()
    job.cap("cost", 10**8)
    job.send([SHORT] * 100)
    job.pay()
    job.send([LONG] * 150)
    assert len(job.works) == 150


@pytest.mark.parametrize(
    "prompt, running",
    [
        ("data:image/png;base64," + "A" * LONG, 10),
        (f"wsaios-blob:{'0' * 64}:{LONG}:image/png", 10),
        (f"wsaios-blob:{'0' * 64}:{LONG}:json", 1),
    ],
    ids=["attachment", "stored attachment", "stored text"],
)
def test_stored_text_counts_by_its_size_and_attachments_at_the_average(prompt, running):
    job = Prompts()
    job.cap("tokens", 10_000)
    job.send([SHORT] * 10)
    job.pay()
    job.send([1] * 10, prompt)
    assert len(job.works) == running


def test_a_running_call_keeps_its_size_while_those_of_finished_calls_are_dropped(monkeypatch):
    monkeypatch.setattr(input_sizes, "_MIN_SIZES", 4)
    job = Prompts()
    job.cap("tokens", 30_000)
    job.send([LONG])
    long_call = job.works.pop()
    for _ in range(20):
        job.send([SHORT])
        job.pay()
    job.send([LONG] * 5)
    assert len(job.works) == 1
    assert len(job.core.cycle.caps._input_sizes._sizes) < 15  # noqa: SLF001  # nothing else shows the memory use
    job.works.append(long_call)
    job.pay()
    assert 30_000 <= job.tokens < 50_000


def test_a_row_of_a_batch_is_measured_by_its_prompt_and_not_by_its_unused_columns():
    job = Prompts()
    lengths = [SHORT] * 30 + [LONG] * 20
    template = NewTask(MODEL, b"", codec=Codec.RAW)
    meta = with_definition({}, {"prompt": "{text}", "token_budget": 50_000}, template, lambda _: None)
    batch = job.ask(lambda token: OpenBatch(token, Batch(0, BatchState.STAGING, MODEL, "default", 0, meta=meta)))
    rows = [json.dumps({"text": "x" * length, "unused": "x" * (LONG - length)}).encode() for length in lengths]
    job.ask(lambda token: StageRows(token, batch, template, rows))
    job.length_of = dict(zip(sorted(job.ledger.tables.payloads), lengths, strict=True))
    job.ask(lambda token: SealBatch(token, batch))
    job.pay()
    assert 50_000 <= job.tokens < 70_000


def test_the_arguments_of_other_handlers_are_not_measured():
    job = Job(20, timeout_s=None, token_budget=1000)
    assert job.works
    assert not job.core.cycle.caps._input_sizes._sizes  # noqa: SLF001  # nothing else shows the needless reads
