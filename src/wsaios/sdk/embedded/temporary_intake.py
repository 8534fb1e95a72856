"""Take the place of PostgreSQL's intake for the temporary ledger of a test, which is an SQLite file."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

from wsaios.bootstrap.wiring import Wiring
from wsaios.definitions.intake import task_from_intake
from wsaios.kernel.errors import IdempotencyConflict, InvalidInput, NotRunning, UnknownTask
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import AdmitTasks
from wsaios.kernel.ports.ledger import IdempotencyOf, IdempotencyRow
from wsaios.kernel.tasks.intake import IntakeTask
from wsaios.kernel.tasks.task import NewTask
from wsaios.sdk.admin.maintenance import reading_of
from wsaios.sdk.embedded.loop_binding import LoopBinding


class TemporaryIntake:
    """Gives a task its id at once, and admits it when its transaction commits. Any thread may use it."""

    def __init__(self, url: str, wiring: Wiring, home: LoopBinding) -> None:
        self._url = url
        self._wiring = wiring
        self._home = home
        self._reserved: set[int] = set()
        self._admitted: set[int] = set()
        self._by_key: dict[tuple[str, str, str], int] = {}

    def reserve(self, record: IntakeTask) -> tuple[int, Callable[[], None]]:
        """Return a task's id, and the function to call at the commit.

        Raises:
            IdempotencyConflict, InvalidInput: as for `submit_in`.
        """
        new = record.task
        self._check_dependencies(new)
        if (earlier := self._earlier_task(new)) is not None:
            return earlier, lambda: None
        new.id = self._home.run(self._wiring.new_task_id)
        if new.idempotency_key:
            new.id = self._by_key.setdefault((new.tenant, new.idempotency_key, new.digest), new.id)
        self._reserved.add(new.id)
        return new.id, partial(self._commit, record)

    def _check_dependencies(self, new: NewTask) -> None:
        for parent in set(new.depends_on) - self._reserved:
            with reading_of(self._url) as reads:
                if reads.task_view(parent) is None:
                    raise InvalidInput("depends_on", str(UnknownTask(encode(parent))))

    def _earlier_task(self, new: NewTask) -> int | None:
        """Return the stored task that has the same idempotency key. Raises `IdempotencyConflict`."""
        if not new.idempotency_key:
            return None
        with reading_of(self._url) as reads:
            rows = reads.asked(IdempotencyOf(((new.tenant, new.idempotency_key),), self._wiring.clock.now_us())).keys
        if rows and rows[0].digest != new.digest:
            raise IdempotencyConflict(new.idempotency_key, encode(rows[0].task))
        return rows[0].task if rows else None

    def _commit(self, record: IntakeTask) -> None:
        """Admit a task, and wait until it is stored unless that would block the scheduler's own loop."""
        if not self._wiring.loop.running() or record.task.id in self._admitted:
            return
        self._admitted.add(record.task.id)
        stored = self._home.run(self._admit, record)
        if not self._home.is_current():
            asyncio.run_coroutine_threadsafe(asyncio.wait_for(stored, None), stored.get_loop()).result()

    def _admit(self, record: IntakeTask) -> asyncio.Future[Any]:
        new = record.task
        now_us = self._wiring.clock.now_us()
        work = self._wiring.service.work
        if not work.has_core():
            raise NotRunning
        spec = work.handlers().get(new.handler)
        keys = []
        refused = {}
        try:
            new = task_from_intake(record, spec, self._wiring.settings.limits.bytes_for(new.handler), now_us)
            if new.idempotency_key and self._earlier_task(new) is None:
                until_us = now_us + new.idempotency_window_us
                keys.append(IdempotencyRow(new.tenant, new.idempotency_key, new.id, new.digest, until_us))
        except (InvalidInput, IdempotencyConflict) as error:
            refused[new.id] = str(error)
        stored = asyncio.get_running_loop().create_future()
        self._wiring.loop.post(AdmitTasks(stored, 0, [new], now_us, refused=refused, keys=keys), 1, len(new.payload))
        return stored
