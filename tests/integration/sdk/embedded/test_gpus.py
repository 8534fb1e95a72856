"""A local lane tells each call which of the declared or the visible GPUs it holds."""

import asyncio
import os

import pytest

from tests.doubles import nvml
from wsaios import Context, LaneSpec, Limit, Processes, Scheduler
from wsaios.sdk.embedded.scheduler import view_of


def held(context: Context):
    return context.gpus


def devices(context: Context):
    return os.environ["CUDA_VISIBLE_DEVICES"], context.gpus, os.getpid()


async def reason_for(task, words):
    async with asyncio.timeout(60):
        while words not in (reason := str(await task.why())):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    return reason


def scheduler_with(tmp_path, kind="async"):
    return Scheduler(f"sqlite:///{tmp_path}/work.db", lanes={"gpu": LaneSpec("gpu", 4, kind, resources={"gpu": 2})})


@pytest.mark.parametrize("kind", ["thread", pytest.param("process", marks=pytest.mark.slow)])
async def test_a_plain_function_gets_as_many_gpus_as_it_asks_for(tmp_path, kind):
    scheduler = scheduler_with(tmp_path, kind)
    scheduler.add_handler("held", held, lane="gpu")
    async with scheduler:
        for resources, expected in [({"gpu": 2}, [0, 1]), ({"gpu": 0.5}, [0]), (None, []), ({"gpu": 2}, [0, 1])]:
            assert await (await scheduler.submit("held", resources=resources)).result(60) == expected


@pytest.mark.parametrize("cancel", [False, True])
async def test_a_fraction_that_fits_the_sum_but_no_single_gpu_waits_for_one(tmp_path, cancel):
    scheduler, begun, ends = scheduler_with(tmp_path), asyncio.Queue(), [asyncio.Event() for _ in range(4)]

    @scheduler.handler(lane="gpu", resources={"gpu": 0.6})
    async def infer(number: int, context: Context):
        begun.put_nowait((number, context.gpus))
        await ends[number].wait()

    async with scheduler, asyncio.timeout(60):
        tasks = [await scheduler.submit("infer", {"number": number}) for number in range(4)]
        assert [await begun.get(), await begun.get()] == [(0, [0]), (1, [1])]
        if cancel:
            await tasks[2].cancel()
        ends[1].set()
        assert await begun.get() == (3 if cancel else 2, [1])
        for each in ends:
            each.set()
        await tasks[3].result()


async def test_lanes_share_the_visible_gpus_and_the_scheduler_orders_the_rest(tmp_path, monkeypatch, capfd):
    nvml.install(monkeypatch, 4, "3,1")
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db", lanes={"other": 4})
    begun = asyncio.Queue()
    ends = [asyncio.Event() for _ in range(4)]

    async def infer(number: int, context: Context):
        begun.put_nowait((number, context.gpus))
        await ends[number].wait()

    scheduler.add_handler("infer", infer, resources={"gpu": 1})
    scheduler.add_handler("infer_too", infer, resources={"gpu": 1}, lane="other")
    async with scheduler, asyncio.timeout(60):
        for number in range(2):
            await scheduler.submit("infer", {"number": number})
        assert [await begun.get(), await begun.get()] == [(0, [0]), (1, [1])]
        patient = await scheduler.submit("infer_too", {"number": 2})
        assert "'machine:local' has 0 of 2 gpu left" in await reason_for(patient, "machine:local")
        await scheduler.submit("infer_too", {"number": 3}, priority=50)
        ends[1].set()
        assert await begun.get() == (3, [1])
        for end in ends:
            end.set()
        await patient.result()
    assert "no limit covers" not in capfd.readouterr().err


async def test_without_a_gpu_only_the_task_that_needs_one_waits_and_says_why(tmp_path, monkeypatch):
    driver = nvml.install(monkeypatch, 0)
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db")
    scheduler.add_handler("held", held)
    async with scheduler:
        assert await (await scheduler.submit("held")).result(60) == []
        assert driver.inits == 0
        task = await scheduler.submit("held", resources={"gpu": 0.5})
        assert "'held' needs gpu (0.5)" in await reason_for(task, "this machine shows no NVIDIA GPU")
        assert await (await scheduler.submit("held")).result(60) == []
    nvml.install(monkeypatch, 1)
    async with scheduler:
        assert await scheduler.result(task.id, timeout_s=60) == [0]


@pytest.mark.parametrize("count, expected", [(0, []), (1, [0])])
async def test_a_limit_on_gpus_stands_for_them_only_if_none_is_visible(tmp_path, monkeypatch, count, expected):
    nvml.install(monkeypatch, count)
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db", limits=[Limit("handler:held", running={"gpu": 2})])
    scheduler.add_handler("held", held, resources={"gpu": 1})
    async with scheduler:
        assert await (await scheduler.submit("held")).result(60) == expected


@pytest.mark.parametrize("limits", [[], [Limit("handler:held", running={"gpu": 2})]])
async def test_a_task_that_needs_more_than_the_visible_gpus_says_so(tmp_path, monkeypatch, limits):
    nvml.install(monkeypatch, 1)
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db", limits=limits)
    scheduler.add_handler("held", held, resources={"gpu": 2})
    async with scheduler:
        reason = await reason_for(await scheduler.submit("held"), "machine:local")
    assert "asks for 2 gpu of limit 'machine:local', which has 1" in reason


async def test_each_visible_gpu_has_the_metrics_that_its_driver_reports(tmp_path, monkeypatch):
    nvml.install(monkeypatch, 2, f"1,{nvml.MIG}")
    async with Scheduler(f"sqlite:///{tmp_path}/work.db") as scheduler:
        text = await view_of(scheduler).metrics().scrape()
    series = [line.split("} ") for line in text.decode().splitlines() if line.startswith("wsaios_gpu_")]
    whole = '{gpu="0",name="NVIDIA H100",uuid="GPU-a111"'
    part = '{gpu="1",name="NVIDIA H100",uuid="MIG-7777"'
    assert {name: float(value) for name, value in series} == {
        f"wsaios_gpu_utilization{whole}": 0.2,
        f"wsaios_gpu_memory_used_bytes{whole}": 2 * nvml.GIB,
        f"wsaios_gpu_memory_used_bytes{part}": 0,
        f"wsaios_gpu_memory_total_bytes{whole}": 80 * nvml.GIB,
        f"wsaios_gpu_memory_total_bytes{part}": 10 * nvml.GIB,
    }


@pytest.mark.slow
@pytest.mark.parametrize("processes", [Processes(count=1), Processes(wait_s=3600.0, backlog=1)])
async def test_a_process_sees_only_the_gpus_of_its_call(tmp_path, monkeypatch, processes):
    nvml.install(monkeypatch, 4, "3,GPU-a111")
    lanes = {"pool": LaneSpec("pool", 2, "process", processes)}
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db", lanes=lanes)
    scheduler.add_handler("devices", devices, lane="pool")
    has_gpu = asyncio.Event()
    may_end = asyncio.Event()

    @scheduler.handler(resources={"gpu": 1})
    async def hold():
        has_gpu.set()
        await may_end.wait()

    async def call(**resources):
        return await (await scheduler.submit("devices", resources=resources)).result(60)

    async with scheduler:
        assert (await call())[:2] == ["3,GPU-a111", []]
        first = await call(gpu=1)
        assert first[:2] == ["3", [0]]
        assert (await call())[1] == []
        assert await call(gpu=1) == first
        await scheduler.submit("hold")
        await has_gpu.wait()
        assert (await call(gpu=1))[:2] == ["GPU-a111", [0]]
        may_end.set()
        assert (await call(gpu=2))[:2] == ["3,GPU-a111", [0, 1]]
