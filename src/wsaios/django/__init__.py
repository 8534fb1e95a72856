"""A backend for ``django.tasks`` and its backport ``django_tasks``, and the scheduler that runs its tasks."""

from typing import TYPE_CHECKING, Any

from wsaios.kernel.errors import MissingExtra

if TYPE_CHECKING:
    from wsaios.django.backend import Backend
    from wsaios.sdk.embedded.scheduler import Scheduler

__all__ = ["Backend", "create_scheduler"]


def create_scheduler(alias: str = "default", **options: Any) -> "Scheduler":  # noqa: UP037  # for inspect.signature
    """Set up Django, and return a scheduler that runs the tasks of the backend ``TASKS[alias]``.

    Name it in ``wsaios work --app``. It also runs the tasks of other backends that share its ledger, and you can add
    handlers, models and triggers to it.

    Args:
        alias: the backend's key in the setting ``TASKS``.
        **options: those of `Scheduler`, such as `lanes`. The ledger is the backend's.

    Tasks work as Django describes, with these limits:

    - `queue_name` is checked and stored, but all queues share the same workers.
    - `errors` has only the last attempt's error, and `worker_ids` has ``"wsaios"`` for each attempt.
    - `task_finished` isn't sent when a task times out, is cancelled or loses its worker. The status is then ``FAILED``.
    - Results are available until the task is pruned. Inside an async task, use `aenqueue` and `aget_result`.
    - Limits and metrics know all tasks as the handlers ``django.task`` and ``django.async_task``.
    - Values in ``*args`` have no stored name, so search for them by position, as in ``0=42``.

    A worker also puts a task back, for up to 15 minutes, if its arguments only fit the view's version of the function.
    Broken and expired connections are closed around each sync function, as for a request.

    To reuse database connections, set ``CONN_MAX_AGE`` and ``CONN_HEALTH_CHECKS``; without the checks, a dropped
    connection fails one attempt. All async functions share one connection. If the server or Django's pool is full, a
    worker's queries wait up to two minutes for a connection. For that, the worker subclasses your engine's
    ``DatabaseWrapper``, which recognizes a full server only if the error is in English.

    Raises:
        ImproperlyConfigured: the backend is not `Backend`, or has invalid options.
    """
    # Django is optional, and the modules below read its settings.
    try:
        import django  # noqa: PLC0415
    except ModuleNotFoundError as error:
        raise MissingExtra("Django", "django") from error
    from django.apps import apps  # noqa: PLC0415

    if not apps.ready and not apps.loading:
        django.setup()
    from wsaios.django.worker import scheduler_for  # noqa: PLC0415

    return scheduler_for(alias, options)


def __getattr__(name: str) -> Any:
    if name != "Backend":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from wsaios.django.backend import Backend  # noqa: PLC0415  # it reads Django's settings

    return Backend
