"""The class of the tasks that are declared for the backend, which adds `order_key` to Django's options."""

from dataclasses import dataclass, field, replace
from typing import Any, Self

from wsaios.definitions.calls import check_name
from wsaios.django.tasks_api import InvalidTask, base
from wsaios.kernel.errors import InvalidInput


@dataclass(frozen=True, kw_only=True)
class Task(base.Task):  # type: ignore[misc]  # the base class is chosen at run time
    """A task of Django. Calls with the same `order_key` run one at a time, in the order in which they were enqueued."""

    order_key: str | None = field(default=None, repr=False)

    def __post_init__(self) -> None:
        """Raise ``InvalidTask`` if the order key is invalid, or if the task's backend would ignore it."""
        super().__post_init__()
        if self.order_key is None:
            return
        try:
            check_name("order_key", self.order_key)
        except InvalidInput as error:
            raise InvalidTask(str(error)) from None
        if not issubclass(self.get_backend().task_class, Task):
            raise InvalidTask(f"the backend {self.backend!r} does not support order_key")

    def using(self, *, order_key: str | None = None, **options: Any) -> Self:
        """Return a copy of the task with another `order_key`, or with other values for Django's own options."""
        task: Self = super().using(**options)
        return task if order_key is None else replace(task, order_key=order_key)
