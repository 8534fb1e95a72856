"""Searches among steps and events: a little in each step of the core, so that dear filters hold up nobody else."""

from collections import deque
from collections.abc import Generator
from functools import partial
from typing import Final

from wsaios.ports.ledger import Answer, Query
from wsaios.scheduler.core.state.task_table import TaskTable

ROOM: Final = 200_000
"""What one step of the core has for filters, and as much for steps that begin, in steps of expressions: some 10 ms."""
Pause = Query | None
Search = Generator[Pause, Answer, None]


class EventMatcher:
    """Carries searches on, each line in turn; those of one line follow each other.

    A search yields wherever it may be interrupted, or a question to the ledger, with whose answer it goes on. It says
    what it has `spent`. Its line is the number of a run, or 0 for whatever concerns all of them.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._lines: dict[int, deque[Search]] = {}
        self._turns: deque[int] = deque()
        self._answers: dict[int, Answer] = {}
        self._room = ROOM
        self.suspended = False
        """Whether it should no longer ask for steps of its own, for the scheduler stops."""

    def add(self, line: int, search: Search) -> None:
        """Begin a search behind the others of its line: at once, as far as this step has room."""
        waiting = self._lines.setdefault(line, deque())
        waiting.append(search)
        if len(waiting) == 1:
            self._turns.append(line)
            self._go_on()

    def busy(self, line: int) -> bool:
        """Whether a line has searches that are not over."""
        return line in self._lines

    def more(self) -> bool:
        """Whether some search could go on at once."""
        return bool(self._turns) and not self.suspended

    def spent(self, steps: int) -> None:
        """So much was used of what this step has."""
        self._room -= steps

    def run(self) -> None:
        """Go on with what a new step of the core has."""
        self._room = ROOM
        if self._turns:
            self._go_on()

    def _go_on(self) -> None:
        while self._turns and self._room > 0:
            line = self._turns.popleft()
            if self._advance(line, self._lines[line]):
                self._turns.append(line)

    def _advance(self, line: int, searches: deque[Search]) -> bool:
        """Carry on the first searches of a line; returns whether it wants another turn."""
        answer = self._answers.pop(line, None)
        while self._room > 0:
            try:
                question = next(searches[0]) if answer is None else searches[0].send(answer)
            except StopIteration:
                searches.popleft()
                if not searches:
                    del self._lines[line]
                    return False
                question = None
            answer = None
            if question is not None:
                self._table.ask(question, partial(self._told, line))
                return False
        return True

    def _told(self, line: int, answer: Answer) -> None:
        self._answers[line] = answer
        self._turns.append(line)
