"""The loggers of the scheduler's process and of a worker, which imports the same modules, as one."""

import logging
import sys
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from wsaios.engines.local.process.place import MAIN
from wsaios.kernel.text import storable


def levels() -> dict[str, int]:
    """Those that are set here, by the names that a worker may know the loggers by."""
    return {name: each.level for each in _loggers() if each.level or not each.parent for name in _names(each)}


def log_handlers() -> list[tuple[str, str]]:
    """Those of this process: a name that a worker may know the logger by, and that of the class."""
    return [
        (storable(name), type(handler).__name__)
        for each in _loggers()
        for handler in each.handlers
        for name in _names(each)
    ]


def name_here(name: str) -> str:
    """What a logger of a worker is called in this process."""
    return _renamed(name, MAIN, _program())


class Twins:
    """In a worker: handlers of `logging` that the scheduler's process has as well, where `forward` takes records."""

    def __init__(self, forward: logging.Handler) -> None:
        self._forward = forward
        # Neither closed nor dropped: a logger that hands nothing on may share one.
        self._removed: list[logging.Handler] = []

    @contextmanager
    def removed(self, theirs: Collection[tuple[str, str]]) -> Iterator[None]:
        """Take away those that are added inside, and are among the `log_handlers` there."""
        before = [(each, handler) for each in _loggers() for handler in each.handlers]
        try:
            yield
        finally:
            for each in filter(self._forwarded, _loggers()):
                for handler in list(each.handlers):
                    if (each.name, type(handler).__name__) in theirs and (each, handler) not in before:
                        each.removeHandler(handler)
                        self._removed.append(handler)

    def _forwarded(self, logger: logging.Logger) -> bool:
        while logger.propagate and logger.parent is not None:
            logger = logger.parent
        return self._forward in logger.handlers


def _loggers() -> list[logging.Logger]:
    found = [logging.root, *logging.root.manager.loggerDict.values()]
    return [each for each in found if isinstance(each, logging.Logger)]


def _names(logger: logging.Logger) -> set[str]:
    return {logger.name, _renamed(logger.name, _program(), MAIN)}


def _program() -> str:
    """Not always ``__main__``: `multiprocessing` may have started this process."""
    return getattr(sys.modules.get("__main__"), "__name__", "__main__")


def _renamed(name: str, old: str, new: str) -> str:
    first, dot, rest = name.partition(".")
    return new + dot + rest if first == old else name
