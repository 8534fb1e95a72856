"""Tell the log, the metrics and ``wsaios doctor`` how the reading of one topic goes."""

import asyncio
import time
from contextlib import suppress
from typing import Final, Literal

import msgspec

from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.monitoring.sources import SourceFigures, SourceProblem
from wsaios.kernel.ports.log import Log
from wsaios.scheduler.api.records import Records

Subject = Literal["connection", "submission", "partition", "key"]
_SUBJECTS: Final[tuple[Subject, ...]] = ("connection", "submission", "partition", "key")
"""What a problem can concern, the gravest first."""
_QUIET_S: Final = 600
"""A problem that comes and goes is logged only once in this time."""
_RENEW_S: Final = 60
_KEPT_S: Final = 3 * _RENEW_S
_STORE_TIMEOUT_S: Final = 2


class Status:
    """The figures and the current problems of the table ``[kafka.NAME]``."""

    def __init__(self, name: str, log: Log, stored: Records) -> None:
        self.figures = SourceFigures()
        self._name = name
        self._log = log
        self._records = stored
        self._problems: dict[Subject, SourceProblem] = {}
        self._logged: dict[Subject, tuple[SourceProblem, float]] = {}
        self._stored: SourceProblem | None = None
        self._renew_at_s = 0.0

    def warn(self, event: str, **fields: object) -> None:
        """Log something that has happened."""
        self._log.warning(event, source=f"kafka.{self._name}", **fields)

    def report(self, subject: Subject, problem: SourceProblem) -> None:
        """Note a problem that lasts until `resolve`, and log it if it is new."""
        if self._problems.get(subject) == problem:
            return
        self._problems[subject] = problem
        logged, logged_at_s = self._logged.get(subject, (None, 0.0))
        if logged != problem or time.monotonic() - logged_at_s > _QUIET_S:
            self._logged[subject] = problem, time.monotonic()
            self.warn(problem.what, remedy=problem.remedy)

    def resolve(self, subject: Subject) -> None:
        """Note that a problem has passed."""
        self._problems.pop(subject, None)
        if subject == "connection":
            self._logged.pop(subject, None)

    async def clear(self) -> None:
        """Remove the problems from the ledger, since the next leader may not have this table."""
        self._problems.clear()
        await self.store()

    async def store(self) -> None:
        """Keep the gravest problem in the ledger. It expires there unless this is called again."""
        problem = next((self._problems[subject] for subject in _SUBJECTS if subject in self._problems), None)
        if problem == self._stored and time.monotonic() < self._renew_at_s:
            return
        with suppress(WsaiosError, TimeoutError):  # the next call tries again
            async with asyncio.timeout(_STORE_TIMEOUT_S):
                if problem is not None:
                    expires_us = int((time.time() + _KEPT_S) * 1e6)
                    await self._records.put(self._name, msgspec.json.encode(problem), expires_us)
                elif await self._records.get(self._name) is not None:
                    await self._records.write(delete=[self._name])
            self._stored = problem
            self._renew_at_s = time.monotonic() + _RENEW_S
