"""A container's CPU limit."""

import pytest

from wsaios import LaneSpec, Processes
from wsaios.engines.local.process.scaling import CpuLimitWatch
from wsaios.sdk.lane_worker import WorkerOptions, WorkerProgram
from wsaios.system import cgroups, cpus, memory


@pytest.fixture
def cgroup(tmp_path, monkeypatch):
    """The empty cgroup folder of a container on a node with 16 CPUs."""
    (tmp_path / "cpu").mkdir()
    monkeypatch.setattr(cgroups, "_MOUNT", tmp_path)
    monkeypatch.setattr(cgroups, "_MEMBERSHIP", tmp_path / "membership")
    monkeypatch.setattr("os.sched_getaffinity", lambda _: set(range(16)), raising=False)
    return tmp_path


@pytest.mark.parametrize(
    "files, count",
    [
        ({}, 16),
        ({"cpu.max": "max 100000"}, 16),
        ({"cpu.max": "150000 100000"}, 2),
        ({"cpu.max": "5000 100000"}, 1),
        ({"cpu.max": "3200000 100000"}, 16),
        ({"cpu/cpu.cfs_quota_us": "300000", "cpu/cpu.cfs_period_us": "100000"}, 3),
        ({"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, 16),
    ],
)
def test_the_limit_is_rounded_up_to_whole_cpus(cgroup, files, count):
    for name, text in files.items():
        (cgroup / name).write_text(text + "\n")
    assert cpus.usable_cpu_count() == count


@pytest.mark.parametrize(
    "membership, files",
    [
        ("0::/system.slice/app.service", {"system.slice/app.service/cpu.max": "200000 100000"}),
        ("0::/a/b", {"a/cpu.max": "200000 100000", "a/b/cpu.max": "800000 100000", "c/cpu.max": "1 100000"}),
        ("0::/hidden/by/the/container", {"cpu.max": "200000 100000"}),
        ("4:cpuset:/\n3:cpu,cpuacct:/a", {"cpu/a/cpu.cfs_quota_us": "200000", "cpu/a/cpu.cfs_period_us": "100000"}),
    ],
)
def test_the_lowest_limit_of_nested_groups_counts(cgroup, membership, files):
    for name, text in (files | {"membership": membership}).items():
        (cgroup / name).parent.mkdir(parents=True, exist_ok=True)
        (cgroup / name).write_text(text + "\n")
    assert cpus.usable_cpu_count() == 2


def test_the_memory_limit_of_a_nested_group_counts(cgroup):
    (cgroup / "membership").write_text("0::/app.service\n")
    (cgroup / "app.service").mkdir()
    (cgroup / "app.service/memory.max").write_text(f"{64 << 20}\n")
    assert memory.usable_memory_mib() == 64


@pytest.mark.parametrize(
    "slots, processes, workers, count", [(16, None, 5, 1), (16, None, 2, 0), (8, None, 5, 0), (16, 8, 5, 0)]
)
def test_a_pool_of_the_default_size_warns_once_as_it_passes_the_limit(cgroup, slots, processes, workers, count):
    (cgroup / "cpu.max").write_text("200000 100000")
    warnings = []
    lane = LaneSpec("process", slots, "process", Processes(count=processes))
    watch = CpuLimitWatch(lane, lambda message, **_: warnings.append(message))
    for started in range(1, workers + 1):
        watch.check(started)
    assert len(warnings) == count
    assert all("lanes={'process': 2}" in message for message in warnings)


def test_a_pool_does_not_warn_of_the_processes_of_waiting_calls_without_a_limit(cgroup):
    warnings = []
    watch = CpuLimitWatch(LaneSpec("process", 16, "process"), lambda message, **_: warnings.append(message))
    watch.check(17)
    assert warnings == []


@pytest.mark.parametrize(
    "limit, slots, is_warned", [("200000", None, True), ("200000", 16, False), ("max", None, False)]
)
async def test_a_worker_keeps_a_slot_for_each_cpu_and_names_the_setting(cgroup, capfd, limit, slots, is_warned):
    (cgroup / "cpu.max").write_text(f"{limit} 100000")
    config = cgroup / "wsaios.toml"
    config.write_text('[lanes.far]\nengine = "celery"\nbroker = "redis://127.0.0.1:1/0"\n')
    worker = WorkerProgram(str(config), cgroup, WorkerOptions(handlers=["json:dumps"], slots=slots))
    assert worker.slots == 16
    assert ("`wsaios worker start --slots 2`" in capfd.readouterr().err) == is_warned
