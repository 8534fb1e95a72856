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
