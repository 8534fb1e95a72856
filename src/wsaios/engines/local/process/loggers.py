"""The loggers of the scheduler's process and of a worker, which imports the same modules, as one."""

import logging
import os
import sys
from collections.abc import Collection
from typing import Any

from wsaios.engines.local.process.function_ref import MAIN
from wsaios.engines.local.process.wire import LogHandler
from wsaios.kernel.codec.text import storable


def levels() -> dict[str, int]:
    """Those that are set here, by the names that a worker may know the loggers by."""
    return {name: each.level for each in _loggers() if each.level or not each.parent for name in _names(each)}


def log_handlers() -> list[LogHandler]:
    """Those of this process, under each name that a worker may know their logger by."""
    return [_told(storable(name), handler) for each in _loggers() for handler in each.handlers for name in _names(each)]


def name_here(name: str) -> str:
    """What a logger of a worker is called in this process."""
    return _renamed(name, MAIN, _program())


class DuplicateHandlers:
    """In a worker: every record is handed on, and a handler that the scheduler's process has as well is silent for it.

    That is seen to whenever a record is made, for code may set logging up at any time. `theirs` are the `log_handlers`
    there.
    """

    def __init__(self) -> None:
        self.theirs: Collection[LogHandler] = ()
        self._pid = os.getpid()
        self._forward: logging.Handler = logging.NullHandler()

    def install(self, forward: logging.Handler) -> None:
        """From now on `forward` takes records."""
        self._forward = forward
        make = logging.getLogRecordFactory()

        def made(*args: Any, **kwargs: Any) -> logging.LogRecord:
            record = make(*args, **kwargs)
            self._settle(_way(record))
            return record

        logging.setLogRecordFactory(made)
        self.settle()

    def settle(self) -> None:
        """See to all loggers now: a module may have put a factory of records in the place of ours."""
        self._settle(_loggers())

    def writers(self, record: logging.LogRecord) -> list[logging.Handler]:
        """The handlers of this process that write it."""
        found = [each for logger in _way(record) for each in logger.handlers if each is not self._forward]
        found = [each for each in found if not isinstance(each, logging.NullHandler)]
        return [each for each in found if record.levelno >= each.level and not self.silent(each, record)]

    def silent(self, handler: logging.Handler, record: logging.LogRecord) -> bool:
        """Whether its twin gets this record; a process that was forked hands nothing on."""
        way = _way(record)
        if way[-1] is not logging.root or os.getpid() != self._pid:
            return False
        return any(_told(each.name, handler) in self.theirs for each in way if handler in each.handlers)

    def _settle(self, loggers: list[logging.Logger]) -> None:
        if self._forward not in logging.root.handlers:
            logging.root.addHandler(self._forward)
        for handler in [each for logger in loggers for each in logger.handlers if each is not self._forward]:
            if not any(isinstance(each, _Silencer) for each in handler.filters):
                # The first: the filters of the user run where the record is written.
                handler.filters = [_Silencer(self, handler), *handler.filters]


class _Silencer(logging.Filter):
    """Leaves to its twin what that gets. The handler stays: code that finds it gone would add another at each call."""

    def __init__(self, twins: DuplicateHandlers, handler: logging.Handler) -> None:
        super().__init__()
        self._twins = twins
        self._handler = handler

    def filter(self, record: logging.LogRecord) -> bool:
        """Whether it is written here."""
        return not self._twins.silent(self._handler, record)


def prints(handler: logging.Handler) -> bool:
    """Whether it writes to the standard output or error."""
    stream = getattr(handler, "stream", None)
    named = str(getattr(stream, "name", "")) in {"<stdout>", "<stderr>"}
    return named or (stream is not None and (stream is sys.stdout or stream is sys.stderr))


def _told(logger: str, handler: logging.Handler) -> LogHandler:
    stream = getattr(handler, "stream", None)
    file = getattr(handler, "baseFilename", None) or getattr(stream, "name", "")
    return logger, type(handler).__name__, "-" if prints(handler) else storable(file) if isinstance(file, str) else ""


def _way(record: logging.LogRecord) -> list[logging.Logger]:
    """The loggers whose handlers get it."""
    # Not `getLogger`: it waits for a lock whose holder may wait for the handler that asks, as `dictConfig` does.
    first = logging.root.manager.loggerDict.get(record.name)
    way = [first if isinstance(first, logging.Logger) else logging.root]
    while way[-1].propagate and way[-1].parent is not None:
        way.append(way[-1].parent)
    return way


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
