"""The generator's schedule, the figures and the chart, without a server."""

import asyncio
import xml.etree.ElementTree as ET
from datetime import UTC, datetime, timedelta

import pytest

from wsaios.kernel.monitoring.alert import Action, Alert, AlertList
from wsaios.monitoring.loadtest.chart import chart
from wsaios.monitoring.loadtest.generator import Generator
from wsaios.monitoring.loadtest.observer import events_of
from wsaios.monitoring.loadtest.results import Event, Reading, Report, Step, Tally

START = datetime(2026, 1, 1, tzinfo=UTC)


def at(seconds):
    return START + timedelta(seconds=seconds)


def test_a_request_counts_for_the_step_in_which_it_was_due_and_its_success_where_it_ended():
    tally = Tally([Step(10, users=1), Step(10, users=2)])
    for number in range(100):
        tally.sent(1, 1)
        tally.ended(1, 1 + (number + 1) / 1000, None)
    tally.sent(9, 9)
    tally.ended(9, 12, "timeout")
    tally.sent(19, 19)
    tally.ended(19, 21, None)
    first, second = tally.steps([Reading(3, 7, 0), Reading(4, 5, 0), Reading(25, 99, 0)], 21)
    assert (first.requests, first.rate, first.p50_ms, first.p99_ms) == (101, 10, 50, 99)
    assert (first.errors, first.backlog, first.kept_up) == ({"timeout": 1}, 7, True)
    assert (second.rate, second.p99_ms, second.errors, second.backlog) == (0, 2000, {}, None)
    assert [each.at_s for each in tally.timeline(22) if each.errors] == [12]


def test_a_generator_without_open_files_has_not_kept_up():
    tally = Tally([Step(1, rate=1)])
    tally.sent(0, 0)
    tally.ended(0, 0, "generator: out of open files")
    assert not tally.steps([], 1)[0].kept_up


async def test_a_fixed_rate_does_not_wait_for_answers():
    steps, sent, all_sent = [Step(0.1, rate=300)], [], asyncio.Event()

    async def send():
        sent.append(1)
        if len(sent) == 30:
            all_sent.set()
        await all_sent.wait()

    tally, loop = Tally(steps), asyncio.get_running_loop()
    begun_s = loop.time()
    await Generator(send, tally, lambda: loop.time() - begun_s, 0).run(steps, lambda _: None)
    assert tally.steps([], 1)[0].requests == len(sent) == 30


async def test_a_late_generator_sends_everything_and_counts_its_delay_as_latency():
    steps = [Step(1, rate=250)]
    tally = Tally(steps)
    await Generator(lambda: asyncio.sleep(0), tally, lambda: 5.0, 0).run(steps, lambda _: None)
    (step,) = tally.steps([], 5)
    assert (step.requests, step.kept_up) == (250, False)
    assert step.p50_ms == pytest.approx(4500, abs=5)


async def test_each_step_adds_users_who_have_one_request_each_in_progress():
    steps, waiting, all_waiting = [Step(0.02, users=3), Step(0.02, users=8)], [], asyncio.Event()

    async def send():
        waiting.append(1)
        if len(waiting) == 8:
            all_waiting.set()
        await all_waiting.wait()

    tally = Tally(steps)
    await Generator(send, tally, lambda: 1.0 * all_waiting.is_set(), 0).run(steps, lambda _: None)
    assert [step.requests for step in tally.steps([], 1)] == [3, 5]


def test_events_are_those_since_the_start_and_the_alerts_that_were_firing_then():
    actions = (
        Action("scale_out", "lane:p", "from 1 to 2", "", at(3), at(9)),
        Action("hold", "bulk", "held", "", at(4), at(7)),
        Action("scale_in", "lane:p", "from 2 to 1", "", at(9)),
    )
    history = [
        Alert("c", "queue_length", "lane:p", "resolved", "long", 2, 1, at(2), at(6), actions),
        Alert("a", "latency", "lane:p", "resolved", "slow", 2, 1, at(-9), at(-5)),
    ]
    active = [Alert("b", "memory", "", "firing", "full", 2, 1, at(-3))]
    found = [(each.at_s, each.kind) for each in events_of(AlertList(active, history), START)]
    assert found == [
        (0, "firing"),
        (2, "firing"),
        (3, "scale_out"),
        (4, "hold"),
        (6, "resolved"),
        (7, "undone"),
        (9, "scale_in"),
    ]


def test_the_chart_shows_events_as_text_and_admits_a_late_generator():
    tally = Tally([Step(3, rate=1)])
    tally.sent(0, 1)
    tally.ended(0, 1.5, None)
    events = [Event(2, "firing", "<script>&")]
    report = Report("http://a", START, tally.steps([], 3), tally.timeline(3), [], events, [], interrupted=False)
    text = "".join(ET.fromstring(chart(report)).itertext())  # noqa: S314  # what we drew ourselves
    assert "At 2.0: <script>&" in text
    assert "could not keep the rate" in text
