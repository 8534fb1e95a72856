"""A pytest plugin that prints the CPU time of each folder of tests, with that of the processes that they start."""

import os
from collections import Counter
from contextlib import suppress
from pathlib import PurePosixPath

import pytest

_FOLDER_DEPTH = 3
_COLLECTION = "(start-up and collection)"


class CpuTimes:
    """Measures after each file. With xdist, the workers send their totals to the process that prints them."""

    def __init__(self):
        self._seconds = Counter()
        self._counted_s = 0.0

    def pytest_collection_finish(self):
        self._charge(_COLLECTION)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item, nextitem):
        try:
            return (yield)
        finally:
            if nextitem is None or nextitem.path != item.path:
                self._charge(folder_of(item.nodeid))

    def pytest_sessionfinish(self, session):
        if hasattr(session.config, "workeroutput"):
            session.config.workeroutput["cpu_times"] = dict(self._seconds)

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node):
        # A worker that has crashed has sent nothing.
        self._seconds.update(getattr(node, "workeroutput", {}).get("cpu_times", {}))

    def pytest_terminal_summary(self, terminalreporter):
        terminalreporter.section("CPU time of each folder, with child processes")
        for folder, seconds in [*self._seconds.most_common(), ("in all", self._seconds.total())]:
            terminalreporter.line(f"{seconds:8.1f} s  {folder}")

    def _charge(self, folder):
        # The sum falls when a process is orphaned, because its time is then lost.
        used_s = used_cpu_s()
        self._seconds[folder] += max(used_s - self._counted_s, 0)
        self._counted_s = used_s


def folder_of(test_id):
    """Return a folder such as ``tests/unit/scheduler``, which includes its subfolders."""
    parts = PurePosixPath(test_id.partition("::")[0]).parent.parts
    return "/".join(parts[:_FOLDER_DEPTH])


def used_cpu_s():
    """Return the CPU time of this process and of its descendants, whether they have ended or still run."""
    import psutil  # noqa: PLC0415  # only this option needs it

    total_s = _with_ended_children(os.times())
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):
            total_s += _with_ended_children(process.cpu_times())
    return total_s


def _with_ended_children(times):
    return times.user + times.system + times.children_user + times.children_system
