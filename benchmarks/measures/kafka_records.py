"""Measure `wsaios serve` while it makes a no-op task and an outcome of each record, beside a bare aiokafka consumer."""

import json
import os
import time
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from multiprocessing import get_context
from pathlib import Path
from typing import Final

import psutil
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition

from benchmarks.harness.figures import MIB, Values
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job
from benchmarks.measures.service import HANDLER
from tests.forking.forked import NO_FORKS
from tests.servers.kafka import Kafka
from tests.servers.wsaios_serve import Served

_PARTITIONS: Final = 8
_KEYS: Final = 1000
_IN_FLIGHT: Final = 500
_POLL_S: Final = 0.1
_SENT_AT_ONCE: Final = 50_000


@dataclass(frozen=True)
class _Cost:
    cpu_us: float
    peak_mib: float


def measure(job: Job) -> Values:
    """Take `n` records from a backlog of that size, with and without keys, and from one `factor` times as long."""
    n = job.number("n")
    os.environ[NO_FORKS] = "1"  # a forked process shares memory with its parent
    with Kafka(mock=True) as kafka:
        short_topic = _filled(kafka, n, _KEYS)
        short = _served(job, kafka, short_topic)
        unordered = _served(job, kafka, _filled(kafka, n, 0))
        long = _served(job, kafka, _filled(kafka, n * job.number("factor"), _KEYS))
        with ProcessPoolExecutor(1, get_context("spawn")) as pool:
            bare_us = pool.submit(_bare_us, kafka.address, short_topic, kafka.new_topic(_PARTITIONS), n).result()
    return {
        "cpu_us": [short.cpu_us],
        "bare_cpu_us": [bare_us],
        "unordered_cpu_us": [unordered.cpu_us],
        "peak_mib": [long.peak_mib],
        "short_peak_mib": [short.peak_mib],
    }


def _filled(kafka: Kafka, count: int, keys: int) -> str:
    topic = kafka.new_topic(_PARTITIONS)
    for start in range(0, count, _SENT_AT_ONCE):
        numbers = range(start, min(count, start + _SENT_AT_ONCE))
        kafka.send(topic, ((str(number % keys) if keys else None, {"i": number}) for number in numbers))
    return topic


def _served(job: Job, kafka: Kafka, topic: str) -> _Cost:
    """Serve until `n` offsets are committed. The broker is down until the service has started."""
    folder = Path(job.folder) / topic
    folder.mkdir()
    table = {"brokers": [kafka.address], "topic": topic, "group": topic, "handler": HANDLER, "in_flight": _IN_FLIGHT}
    table["results"] = kafka.new_topic(_PARTITIONS)
    lines = [f"{key} = {json.dumps(value)}" for key, value in table.items()]
    (folder / "wsaios.toml").write_text("\n".join(["[kafka.bench]", *lines]))
    kafka.take_down()
    with Served(folder, "--handler", HANDLER) as served:
        process = psutil.Process(served.process.pid)
        begun_s = sum(process.cpu_times()[:2])
        kafka.bring_up()
        peak_bytes = 0
        while (committed := kafka.committed(topic, topic)) < job.number("n"):
            peak_bytes = max(peak_bytes, process.memory_info().rss)
            time.sleep(_POLL_S)
        used_s = sum(process.cpu_times()[:2]) - begun_s
        if served.http.get("/overview").json()["ended"].get("succeeded", 0) < committed:
            raise AssertionError(f"not every record had a task that succeeded: {served.output}")
    return _Cost(used_s / committed * 1e6, peak_bytes / MIB)


def _bare_us(address: str, topic: str, results: str, n: int) -> float:
    return run(_consume(address, topic, results, n), "uvloop")


async def _consume(address: str, topic: str, results: str, n: int) -> float:
    """Decode each record, write a result, and commit once the broker has the results. Return the CPU time of each."""
    options = {"group_id": "bare", "enable_auto_commit": False, "auto_offset_reset": "earliest"}
    consumer = AIOKafkaConsumer(bootstrap_servers=address, **options)
    async with consumer, AIOKafkaProducer(bootstrap_servers=address, acks="all", linger_ms=5) as producer:
        consumer.assign([TopicPartition(topic, number) for number in range(_PARTITIONS)])
        begun_s = time.process_time()
        answered = 0
        while answered < n:
            for records in (await consumer.getmany(timeout_ms=1000, max_records=_IN_FLIGHT)).values():
                for record in records:
                    value = json.dumps({"state": "succeeded", "result": json.loads(record.value)["i"]})
                    await producer.send(results, value.encode(), record.key)
                answered += len(records)
            await producer.flush()
            await consumer.commit()
        return (time.process_time() - begun_s) / n * 1e6
