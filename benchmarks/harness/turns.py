"""Let programs take short turns, so that a change in the machine's speed affects them all alike."""

from contextlib import ExitStack
from typing import Final, NamedTuple

from benchmarks.harness.cpu_time import tree_cpu_s
from benchmarks.harness.programs import Program, program
from benchmarks.harness.servers import Servers

DATABASE: Final = "{database}"
"""Stands for the URL of a program's database in its command."""


class Cost(NamedTuple):
    """What a program's turns took together. The CPU time includes its child processes and its database."""

    wall_s: float
    cpu_s: float


class _Entrant(NamedTuple):
    run_case: Program
    server_pid: int
    case_prefix: str

    def take_turn(self, case: str) -> Cost:
        pids = self.run_case.pid, self.server_pid
        before_s = tree_cpu_s(*pids)
        wall_s = self.run_case(self.case_prefix + case)
        return Cost(wall_s, tree_cpu_s(*pids) - before_s)


class Turns:
    """Programs that run the same cases. Each has its own PostgreSQL server, so that none pays for another's queries."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self._entrants: dict[str, _Entrant] = {}

    def start(self, name: str, *command: str, case_prefix: str = "") -> None:
        """Start a program on a new database. `case_prefix` goes before the name of each of its cases."""
        servers = self._stack.enter_context(Servers())
        store = self._stack.enter_context(servers.database("bench"))
        words = [word.replace(DATABASE, store.url) for word in command]
        self._entrants[name] = _Entrant(self._stack.enter_context(program(*words)), store.pid, case_prefix)

    def take(self, case: str, turns: int = 1) -> dict[str, Cost]:
        """Let every program run a case this often, and return the costs by name. The order alternates."""
        order = list(self._entrants)
        totals = dict.fromkeys(order, Cost(0.0, 0.0))
        for _ in range(turns):
            for name in order:
                cost = self._entrants[name].take_turn(case)
                totals[name] = Cost(totals[name].wall_s + cost.wall_s, totals[name].cpu_s + cost.cpu_s)
            order.reverse()
        return totals
