"""The handlers of existing Celery applications. Celery is imported only if one is declared."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from wsaios.config.sections.celery_apps import CeleryApp
from wsaios.engines.local.tracker import Warn
from wsaios.kernel.errors import MissingExtra


def celery_handlers(
    apps: Mapping[str, CeleryApp], warn: Warn, leaving: Callable[[], bool]
) -> Iterator[tuple[str, Callable[..., Any], dict[str, Any]]]:
    """Yield the name, handler and options of each declared task. Raises `MissingExtra`."""
    for name, app in apps.items():
        try:
            from wsaios.engines.celery.existing import ExistingTasks  # noqa: PLC0415
        except ModuleNotFoundError as error:
            raise MissingExtra(f"{error.name}, which [celery.{name}] needs,", "celery") from error
        tasks = ExistingTasks(name, app, warn, leaving)
        for task in dict.fromkeys(app.tasks):
            yield task, tasks.handler(task), app.options
