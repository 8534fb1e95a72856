"""The parts of ``django.tasks``, or of its backport ``django_tasks``, whichever the project uses.

They have the same interface but separate classes and signals.
"""

from importlib import import_module
from typing import Any, Final

import django
from django.conf import settings

_FIRST_WITH_TASKS: Final = (6, 0)
_BACKPORT_IS_INSTALLED: Final = settings.configured and "django_tasks" in settings.INSTALLED_APPS
_USES_BACKPORT: Final = django.VERSION < _FIRST_WITH_TASKS or _BACKPORT_IS_INSTALLED
_PACKAGE: Final = "django_tasks" if _USES_BACKPORT else "django.tasks"

package: Any = import_module(_PACKAGE)
base: Any = import_module(f"{_PACKAGE}.base")
signals: Any = import_module(f"{_PACKAGE}.signals")
exceptions: Any = import_module(f"{_PACKAGE}.exceptions")
BaseTaskBackend: Any = import_module(f"{_PACKAGE}.backends.base").BaseTaskBackend
InvalidTask: Any = exceptions.InvalidTaskError if _USES_BACKPORT else exceptions.InvalidTask
normalize_json: Any = import_module("django_tasks.utils" if _USES_BACKPORT else "django.utils.json").normalize_json
