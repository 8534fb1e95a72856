"""A standalone executor, backed by an in-memory scheduler."""

from wsaios.definitions.calls import check_integer
from wsaios.sdk.embedded.actions import Actions
from wsaios.sdk.embedded.scheduler import Scheduler

IN_MEMORY = "sqlite:///:memory:"


class TaskExecutor(Actions):
    """Runs actions in this process and stores nothing on disk. Plain functions run in `workers` threads."""

    def __init__(self, workers: int = 3) -> None:
        """Raise InvalidInput unless `workers` is an integer from 1 to 1000."""
        super().__init__(Scheduler(IN_MEMORY, lanes={"thread": check_integer("workers", workers, 1, 1000)}))
