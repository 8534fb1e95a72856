"""Measure what a long history costs lists, short commands, writers, pruning and a migration.

The *young* ledger has 750 tasks that really ran. SQL copies them to a million tasks of 50 tenants, the *aged* ledger.
An earlier commit writes the ledgers, so that both versions can use them. CPU times include PostgreSQL's.
"""

import os
import shutil
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Final
from unittest import mock

from msgspec.structs import replace

from benchmarks.harness.aged_ledger import age
from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.cpu_time import descendants_cpu_s
from benchmarks.harness.figures import MS, Values
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job
from benchmarks.harness.programs import program
from benchmarks.harness.servers import Servers
from benchmarks.harness.sources import launcher_of
from benchmarks.measures.prompts import run_client
from benchmarks.measures.service import finish_work, served, submitter_key
from benchmarks.workloads.database_work import ECHO, MODULE, TENANTS
from wsaios import Scheduler
from wsaios.bootstrap.ledgers import ledger_of
from wsaios.bootstrap.settings import Settings
from wsaios.sdk.admin.health import contradictions

_BATCH_ROWS: Final = 250
_MIXED_TASKS: Final = 500
_LISTS_PER_ROUND: Final = 5


class _History:
    """Makes ledgers and measures on them. `values` collects the figures."""

    def __init__(self, job: Job, stack: ExitStack) -> None:
        self.values: Values = defaultdict(list)
        self._job = job
        self._stack = stack
        self._own = launcher_of(".", Path(job.folder))
        self._earlier = launcher_of(job.string("earlier"), Path(job.folder))
        self._servers = stack.enter_context(Servers())
        self._model_url = stack.enter_context(chat_server(0))
        self._rows_sent = 0

    def new_ledger(self, name: str, copy_of: str = "") -> str:
        """Return the URL of an empty ledger, or of a copy of the one with that name."""
        if self._job.string("database") == "postgres":
            return self._stack.enter_context(self._servers.database(name, template=copy_of)).url
        if copy_of:
            shutil.copy(Path(self._job.folder, f"{copy_of}.db"), Path(self._job.folder, f"{name}.db"))
        return self._job.ledger(name)

    def seed(self, url: str) -> None:
        """Let the earlier commit do the work that `age` copies."""
        self._batch_run(url, _BATCH_ROWS, self._earlier)
        with program(*self._earlier, MODULE, url) as run_case:
            run_case(f"mixed {_MIXED_TASKS // 10}")

    def measure_short_commands(self, young_url: str, aged_url: str) -> None:
        """Run five new rows on each ledger in turn, an odd number of times, after a warm-up on the young one."""
        self._batch_run(young_url, 5, self._own)
        for _ in range(2 * self._job.runs - 1):
            for key, url in (("young_command_ms", young_url), ("command_ms", aged_url)):
                with cpu_ms(self.values[key]):
                    self._batch_run(url, 5, self._own)

    def measure_lists(self, url: str) -> None:
        """Ask the service for the newest tasks: of all tenants, of a new one, of an old one, and by name."""
        with served(replace(self._job, url=url), "--handler", ECHO) as admin:
            new_key = submitter_key(admin)
            finish_work(admin, "tasks", {"handler": ECHO, "arguments": {"number": 1}}, new_key)
            plain_list = partial(admin.get, "/api/v1/tasks")
            lists = {
                "plain_list_ms": plain_list,
                "new_tenant_ms": partial(plain_list, headers={"Authorization": f"Bearer {new_key}"}),
                "old_tenant_ms": partial(plain_list, params={"tenant": "tenant-0"}),
                "by_name_ms": partial(plain_list, params={"name": ECHO}),
            }
            for key, request in lists.items():
                if not request().raise_for_status().json()["items"]:
                    raise AssertionError(f"the list for {key} is empty")
            for _ in range(_LISTS_PER_ROUND * self._job.runs):
                for key, request in lists.items():
                    with cpu_ms(self.values[key]):
                        request().raise_for_status()

    def measure_writers(self, name: str, own_url: str, earlier_url: str) -> None:
        """Let both versions write in turns, and divide the CPU times of each pair. The first pair is a warm-up."""
        rows = self._job.number("rows")
        cases = {
            "batch": f"batch {rows}",
            "tenants": f"callers {TENANTS} {rows // TENANTS // 4}",
            "caller": f"callers 1 {rows // 100}",
        }
        with program(*self._own, MODULE, own_url) as own, program(*self._earlier, MODULE, earlier_url) as earlier:
            for kind, case in cases.items():
                own_ms: list[float] = []
                earlier_ms: list[float] = []
                turns = [(own, own_ms), (earlier, earlier_ms)]
                for _ in range(1 + self._job.number("turns") * self._job.runs):
                    for run_case, times_ms in turns:
                        with cpu_ms(times_ms):
                            run_case(case)
                    turns.reverse()
                ratios = [new / old for new, old in zip(own_ms, earlier_ms, strict=True)]
                self.values[f"{name}_{kind}"] = ratios[1:]

    async def measure_pruning(self, url: str) -> None:
        """Run a scheduler's first three rounds, and compare the last with the first.

        A round searches for expired tasks in one transaction, during which nothing commits. That search is also
        measured alone. The rest of a round sweeps logs and durable steps, in small parts between commits.
        """
        rounds_ms: list[float] = []
        searches_ms: list[float] = []
        async with Scheduler(url) as scheduler:
            wiring = scheduler._wiring  # noqa: SLF001  # no public call runs a scheduler's own round
            timed_search = cpu_ms(searches_ms, in_this_process=True)(wiring.ledger.prune)
            with mock.patch.object(wiring.ledger, "prune", timed_search):
                for _ in range(3):
                    with cpu_ms(rounds_ms, in_this_process=True):
                        await wiring.pruning.round(0.0)
        if len(searches_ms) != len(rounds_ms):
            raise AssertionError(f"{len(rounds_ms)} rounds with nothing to delete made {len(searches_ms)} searches")
        for key, times_ms in (("round_ms", rounds_ms), ("search_ms", searches_ms)):
            self.values[f"first_{key}"] = times_ms[:1]
            self.values[key] = times_ms[-1:]

    def _batch_run(self, url: str, rows: int, launcher: Sequence[str]) -> None:
        size: dict[str, int | str] = {"client": "wsaios", "running": 50, "first": self._rows_sent}
        run_client(replace(self._job, url=url, size=size), self._model_url, rows, launcher)
        Path(self._job.folder, "answers.jsonl").unlink()
        self._rows_sent += rows


def measure(job: Job) -> Values:
    """Age a ledger on `database` to `tasks` tasks, once, and take all measurements on it and on a copy.

    With `verify`, also check that the ledger is consistent, which reads all of it.
    """
    with ExitStack() as stack:
        history = _History(job, stack)
        young = history.new_ledger("young")
        history.seed(young)
        young_copy = history.new_ledger("young_copy", copy_of="young")
        aged = history.new_ledger("aged", copy_of="young")
        history.values["tasks"] = [age(aged, job.number("tasks") // (2 * _BATCH_ROWS + _MIXED_TASKS))]
        aged_copy = history.new_ledger("aged_copy", copy_of="aged")
        history.values["migration_s"].append(migrate(aged))
        history.measure_short_commands(young, aged)
        history.measure_lists(aged)
        history.measure_writers("young", young, young_copy)
        history.measure_writers("aged", aged, aged_copy)
        # This version has never pruned the copy, so its first round there cannot build on an earlier one.
        history.values["migration_s"].append(migrate(aged_copy))
        run(history.measure_pruning(aged_copy), "uvloop")
        if job.size.get("verify") and (problems := contradictions(aged)):
            raise AssertionError(f"the aged ledger is inconsistent: {problems}")
    return history.values


def migrate(url: str) -> float:
    """Open a ledger with this version, and return the seconds that it took."""
    # Otherwise the migration would wait for the disk to write the new ledgers.
    os.sync()
    with closing(ledger_of(url, Settings())) as ledger:
        begun = time.perf_counter()
        ledger.open(time.time_ns() // 1000, "a benchmark")
        return time.perf_counter() - begun


@contextmanager
def cpu_ms(times_ms: list[float], *, in_this_process: bool = False) -> Iterator[None]:
    """Append the CPU time that the started processes use during the block. Add our own if the work is done here."""
    others_before_s = descendants_cpu_s()
    own_before_s = time.process_time()
    yield
    own_s = time.process_time() - own_before_s if in_this_process else 0.0
    times_ms.append((descendants_cpu_s() - others_before_s + own_s) * MS)
