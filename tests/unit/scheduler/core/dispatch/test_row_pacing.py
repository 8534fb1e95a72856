"""The rows of a function start as its models have room, finish in order, and are never held for good."""

from collections import Counter

import pytest

from tests.unit.scheduler.rig import NOW_US, Rig
from wsaios.definitions.batch_definitions import with_definition
from wsaios.kernel.functions.durable import StepWait
from wsaios.kernel.ports.durable_events import WatchStep
from wsaios.kernel.ports.engine import Ended, SlotReleased, Verdict
from wsaios.kernel.ports.events import ExpectModelCalls, OpenBatch, Reported, SealBatch, StageRows
from wsaios.kernel.tasks.limit import Limit
from wsaios.kernel.tasks.stage import Stage
from wsaios.kernel.tasks.task import Batch, BatchState, Failure, HandlerSpec, LaneSpec, NewTask
from wsaios.scheduler.core.dispatch.row_pacing import FIRST_LIMIT, ROWS_PER_STALL, STALL_US

CHAT = "model/chat"
STALLED = "model/stalled"
SLEEP = object()
RUNNING = 8
SLOTS = 300
TICK_US = 10_000
MOST_IN_PROGRESS = FIRST_LIMIT + 5 * RUNNING


class Rows(Rig):
    """A batch of a function. Each tick takes 10 ms, and moves every row and every call of `CHAT` on by one step.

    `script(number)` lists what a row does in turn: call a model by its name, work in its slot for so many ticks, or
    with `SLEEP` release its slot for good.
    """

    def __init__(self, count, script, *, command=True, context=True, batch_size=1):
        super().__init__(
            [
                LaneSpec("default", SLOTS),
                HandlerSpec("job", "default", reports_usage=context),
                HandlerSpec("prepare", "default", reports_usage=False),
                *(
                    HandlerSpec(name, "default", batch_size, limit=Limit(f"handler:{name}", {"tasks": RUNNING}))
                    for name in (CHAT, STALLED)
                ),
            ]
        )
        self.count = count
        self.script = script
        self.numbers = {}
        self.in_progress = {}
        self.waiting = set()
        self.finished = []
        self.answers = Counter()
        self.peak = 0
        if command:
            self.step(ExpectModelCalls())

    def add(self, handler="job", *, then=(), expires_us=None):
        template = NewTask(handler, b"", expires_us=expires_us, then=then)
        meta = with_definition({}, {}, template, lambda _: None)
        batch = self.ask(lambda token: OpenBatch(token, Batch(0, BatchState.STAGING, handler, "default", 0, meta=meta)))
        self.step(StageRows("rows", batch, template, [b"{}"] * self.count), SealBatch("seal", batch))
        return self

    def run(self, until=None, seconds=60):
        until = until or (lambda: len(self.finished) == self.count)
        while not until():
            assert self.now_us < NOW_US + seconds * 1_000_000
            self.tick()
        return self

    def tick(self):
        reports = self._take_works()
        calls = []
        for ref in list(self.in_progress):
            self._advance(ref, reports, calls)
        self.now_us += TICK_US
        wake_us = self.core.wake_us()
        if reports or calls or (wake_us is not None and wake_us <= self.now_us):
            self.step(Reported(None, reports), *calls)
            assert all(at_us > self.now_us for at_us in self.core.cycle.row_pacing.check_at_us.values())

    def _take_works(self):
        reports = []
        for work in self.works:
            refs = [(attempt.task, attempt.fence) for attempt in work.attempts]
            if work.handler == "job":
                number = self.numbers.setdefault(refs[0][0], len(self.numbers))
                self.in_progress[refs[0]] = list(self.script(number))
            elif work.handler != STALLED:
                self.answers[work.handler] += len(refs)
                reports += [Ended(*ref, Verdict.SUCCEEDED, b"1") for ref in refs]
        self.works.clear()
        self.peak = max(self.peak, len(self.in_progress))
        return reports

    def _advance(self, ref, reports, calls):
        steps = self.in_progress[ref]
        if ref in self.waiting:
            if self.replies.pop(ref, None) is None:
                return
            self.waiting.remove(ref)
            reports.append(SlotReleased(*ref, back=True))
        if not steps:
            del self.in_progress[ref]
            self.finished.append(self.numbers[ref[0]])
            reports.append(Ended(*ref, Verdict.SUCCEEDED, b"1"))
        elif steps[0] is SLEEP:
            self.waiting.add(ref)
            reports.append(SlotReleased(*ref))
        elif isinstance(steps[0], str):
            model = steps.pop(0)
            self.waiting.add(ref)
            reports.append(SlotReleased(*ref))
            calls.append(WatchStep(ref, *ref, StepWait(f"call-{len(steps)}", "call", model), NewTask(model, b"{}")))
        elif steps[0] > 1:
            steps[0] -= 1
        else:
            steps.pop(0)


def test_rows_of_a_command_start_as_the_model_has_room_and_keep_it_busy():
    rows = Rows(400, lambda _: [CHAT, CHAT]).add().run()
    assert rows.peak <= MOST_IN_PROGRESS
    assert (rows.now_us - NOW_US) / TICK_US <= 1.1 * 800 / RUNNING
    assert not rows.core.cycle.row_pacing.check_at_us


def test_short_pauses_of_the_model_do_not_add_up_to_a_higher_limit():
    rows = Rows(500, lambda number: [42 if number % 400 < FIRST_LIMIT else 1, CHAT, CHAT]).add()
    rows.step(ExpectModelCalls(loading=True))
    rows.step(ExpectModelCalls())
    assert rows.run().peak <= MOST_IN_PROGRESS


def test_the_limit_starts_again_when_the_first_calls_arrive():
    rows = Rows(600, lambda number: [14 if number < 4 * FIRST_LIMIT else 1, CHAT]).add()
    rows.run(lambda: len(rows.finished) >= 300)
    assert rows.peak >= 4 * FIRST_LIMIT
    assert len(rows.in_progress) <= MOST_IN_PROGRESS


def test_a_scheduler_that_was_held_up_does_not_raise_the_limit():
    rows = Rows(400, lambda _: [5, CHAT]).add()
    rows.step(ExpectModelCalls(loading=True))
    rows.step(ExpectModelCalls())
    for _ in range(5):
        rows.now_us += 1_000_000
        rows.tick()
    assert rows.peak == FIRST_LIMIT


def test_the_limit_does_not_rise_while_the_commit_that_starts_rows_is_slow():
    rows = Rows(400, lambda _: [10**6]).add()
    started = len(rows.works)
    for _ in range(5):
        rows.now_us += 100_000
        started += len(rows.launch().effects.works)
    assert started == 2 * FIRST_LIMIT


def test_rows_that_work_on_after_their_call_count_towards_the_limit():
    rows = Rows(400, lambda _: [CHAT, 10**6]).add()
    rows.run(lambda: rows.now_us > NOW_US + 400_000)
    assert rows.peak <= MOST_IN_PROGRESS


def test_the_waiting_calls_of_other_work_hold_no_rows():
    rows = Rows(200, lambda _: [CHAT])
    rows.submit(*(NewTask(STALLED, b"{}") for _ in range(200)))
    rows.add().run(seconds=0.5)


def test_a_finished_batch_is_forgotten():
    rows = Rows(1, lambda _: [CHAT]).add().run().add()
    assert len(rows.core.cycle.row_pacing._paces) == 1  # noqa: SLF001


def test_a_service_fills_its_lane_at_once_and_then_paces_the_rows():
    rows = Rows(1000, lambda _: [CHAT], command=False).add()
    assert len(rows.works) == SLOTS
    rows.run(lambda: len(rows.finished) >= 600)
    assert len(rows.in_progress) <= MOST_IN_PROGRESS


def test_the_calls_of_earlier_rows_go_first():
    rows = Rows(300, lambda _: [CHAT] * 5).add()
    rows.run(lambda: rows.answers[CHAT] >= 300)
    assert len(rows.finished) >= 45


def test_the_call_of_a_row_does_not_overtake_those_from_before_the_row_started():
    rows = Rows(SLOTS + 1, lambda number: [CHAT] if number == SLOTS else [50], command=False).add()
    rows.run(lambda: rows.now_us > NOW_US + 400_000)
    rows.submit(*(NewTask(CHAT, b"{}") for _ in range(20 * RUNNING)))
    rows.run()
    assert rows.answers[CHAT] == 20 * RUNNING + 1


@pytest.mark.parametrize("command, context", [(False, True), (True, False)])
def test_a_function_that_cannot_be_expected_to_call_a_model_fills_its_lane_at_once(command, context):
    assert len(Rows(400, lambda _: [5], command=command, context=context).add().works) == SLOTS


def test_a_function_that_calls_none_of_the_declared_models_still_fills_its_lane():
    rows = Rows(400, lambda _: [25]).add().run()
    assert rows.peak == SLOTS


def test_rows_that_sleep_without_a_slot_and_call_no_model_all_start():
    rows = Rows(1200, lambda _: [SLEEP]).add()
    rows.run(lambda: rows.peak == rows.count, seconds=0.23)


def test_rows_that_wait_for_each_other_after_a_call_all_start():
    rows = Rows(SLOTS - RUNNING, lambda _: [CHAT, 10**6]).add()
    rows.run(lambda: rows.answers[CHAT] == rows.count, seconds=3)


def test_no_more_rows_start_while_the_first_model_is_loaded():
    rows = Rows(400, lambda _: [100, CHAT]).add()
    rows.step(ExpectModelCalls(loading=True))
    rows.run(lambda: rows.now_us > NOW_US + 900_000)
    assert rows.peak == FIRST_LIMIT
    rows.step(ExpectModelCalls())
    rows.run()


def test_a_stalled_model_lets_rows_start_slowly():
    rows = Rows(400, lambda number: [STALLED if number else CHAT]).add()
    rows.run(lambda: rows.now_us > NOW_US + 2.5 * STALL_US)
    assert len(rows.in_progress) == RUNNING + FIRST_LIMIT + 2 * ROWS_PER_STALL + 2


def test_rows_that_do_without_a_stalled_model_keep_their_speed():
    rows = Rows(400, lambda number: [STALLED if number % 2 else CHAT]).add()
    rows.run(lambda: len(rows.finished) == 200, seconds=1)


def test_rows_behind_many_that_wait_for_a_stalled_model_finish():
    rows = Rows(250, lambda number: [STALLED if number < 200 else CHAT]).add()
    rows.run(lambda: len(rows.finished) == 50)


def test_enough_rows_start_to_fill_large_micro_batches():
    rows = Rows(400, lambda _: [STALLED], batch_size=20).add()
    rows.run(lambda: rows.peak == 400, seconds=1)


def test_a_later_stage_is_paced_too():
    rows = Rows(300, lambda _: [CHAT]).add("prepare", then=(Stage("job"),)).run()
    assert rows.peak <= MOST_IN_PROGRESS


def test_a_stage_that_rejects_rows_when_its_queue_is_full_is_not_held():
    rows = Rows(SLOTS - RUNNING, lambda _: [STALLED]).add("prepare", then=(Stage("job", overflow="reject"),))
    rows.run(lambda: rows.peak == rows.count, seconds=0.1)


def test_rows_that_would_expire_are_not_held():
    rows = Rows(400, lambda _: [STALLED]).add(expires_us=NOW_US + 500_000)
    rows.run(lambda: rows.peak == 400, seconds=0.5)


def test_a_retried_row_is_not_held():
    rows = Rows(400, lambda _: [STALLED]).add()
    failed = rows.works.pop(0).attempts[0]
    rows.step(Reported(None, [Ended(failed.task, failed.fence, Verdict.FAILED, failure=Failure("Error", "no"))]))
    rows.run(lambda: failed.task in rows.numbers, seconds=1.9)
