"""Make logging in a worker and in the scheduler's process, which import the same modules, act as one.

These rules hold whether logging is configured on import or in a call, also with `dictConfig` or ``force=True``:

- A handler that both processes have (same logger, class and file) gets each record once, in the scheduler, whose
  filters and levels apply. Workers learn these handlers with their first task of each function, so one that is added
  later writes twice.
- Handlers that only the worker has, and loggers that do not propagate, write in the worker.
- A worker's root logger always has a handler. The main program's ``getLogger(__name__)`` is the same logger in both.
- ``exc_info`` arrives as a `RaisedInWorker` that holds the text of the traceback. Values that `Context.logger` cannot
  send, such as integers above 64 bits, arrive as their ``repr``.
"""

import logging
import os
import sys
from collections.abc import Collection
from typing import Any

from wsaios.engines.local.process.function_ref import MAIN
from wsaios.engines.local.process.wire import LogHandler
from wsaios.kernel.codec.text import storable


def levels() -> dict[str, int]:
    """Return the levels set on this process's loggers, under every name that a worker may use for them."""
    return {name: logger.level for logger in _loggers() if logger.level or not logger.parent for name in _names(logger)}


def log_handlers() -> list[LogHandler]:
    """Describe this process's logging handlers, under every name that a worker may use for their loggers."""
    return [
        _identity(storable(name), handler)
        for logger in _loggers()
        for handler in logger.handlers
        for name in _names(logger)
    ]


def name_here(name: str) -> str:
    """Translate the name of a worker's logger to its name in this process."""
    return _renamed(name, MAIN, _program())


class DuplicateHandlers:
    """Forwards a worker's log records and silences the logging handlers that the scheduler's process also has.

    Handlers are checked whenever a record is created, because code may configure logging at any time. `theirs` holds
    the `log_handlers()` of the scheduler's process.
    """

    def __init__(self) -> None:
        self.theirs: Collection[LogHandler] = ()
        self._pid = os.getpid()
        self._forward: logging.Handler = logging.NullHandler()

    def install(self, forward: logging.Handler) -> None:
        """Send all future records to `forward`."""
        self._forward = forward
        make = logging.getLogRecordFactory()

        def made(*args: Any, **kwargs: Any) -> logging.LogRecord:
            record = make(*args, **kwargs)
            self._settle(_propagation_path(record))
            return record

        logging.setLogRecordFactory(made)
        self.settle()

    def settle(self) -> None:
        """Check all loggers now, in case an imported module has replaced the record factory."""
        self._settle(_loggers())

    def writers(self, record: logging.LogRecord) -> list[logging.Handler]:
        """Return the handlers in this process that write `record`."""
        handlers = [
            handler
            for logger in _propagation_path(record)
            for handler in logger.handlers
            if handler is not self._forward
        ]
        handlers = [handler for handler in handlers if not isinstance(handler, logging.NullHandler)]
        return [handler for handler in handlers if record.levelno >= handler.level and not self.silent(handler, record)]

    def silent(self, handler: logging.Handler, record: logging.LogRecord) -> bool:
        """Return whether the scheduler's copy of `handler` gets `record`. A forked child forwards nothing."""
        path = _propagation_path(record)
        if path[-1] is not logging.root or os.getpid() != self._pid:
            return False
        return any(_identity(logger.name, handler) in self.theirs for logger in path if handler in logger.handlers)

    def _settle(self, loggers: list[logging.Logger]) -> None:
        if self._forward not in logging.root.handlers:
            logging.root.addHandler(self._forward)
        for handler in [handler for logger in loggers for handler in logger.handlers if handler is not self._forward]:
            if not any(isinstance(log_filter, _Silencer) for log_filter in handler.filters):
                # Put it first, so that the user's filters run only in the process that writes the record.
                handler.filters = [_Silencer(self, handler), *handler.filters]


class _Silencer(logging.Filter):
    """A filter that drops the records that the scheduler's copy of a handler will write.

    The handler is not removed, because code that finds it missing would add a new one on every call.
    """

    def __init__(self, duplicates: DuplicateHandlers, handler: logging.Handler) -> None:
        super().__init__()
        self._duplicates = duplicates
        self._handler = handler

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether the record should be written in this process."""
        return not self._duplicates.silent(self._handler, record)


def prints(handler: logging.Handler) -> bool:
    """Return whether `handler` writes to standard output or standard error."""
    stream = getattr(handler, "stream", None)
    named = str(getattr(stream, "name", "")) in {"<stdout>", "<stderr>"}
    return named or (stream is not None and (stream is sys.stdout or stream is sys.stderr))


def _identity(logger: str, handler: logging.Handler) -> LogHandler:
    stream = getattr(handler, "stream", None)
    file = getattr(handler, "baseFilename", None) or getattr(stream, "name", "")
    file_name = storable(file) if isinstance(file, str) else ""
    return logger, type(handler).__name__, "-" if prints(handler) else file_name


def _propagation_path(record: logging.LogRecord) -> list[logging.Logger]:
    """Return the loggers whose handlers receive `record`, in propagation order."""
    # `getLogger` could deadlock: it takes a lock whose holder, such as `dictConfig`, may be waiting for this handler.
    first = logging.root.manager.loggerDict.get(record.name)
    path = [first if isinstance(first, logging.Logger) else logging.root]
    while path[-1].propagate and path[-1].parent is not None:
        path.append(path[-1].parent)
    return path


def _loggers() -> list[logging.Logger]:
    loggers = [logging.root, *logging.root.manager.loggerDict.values()]
    return [logger for logger in loggers if isinstance(logger, logging.Logger)]


def _names(logger: logging.Logger) -> set[str]:
    return {logger.name, _renamed(logger.name, _program(), MAIN)}


def _program() -> str:
    """Return the main module's name, which is not ``__main__`` if `multiprocessing` started this process."""
    return getattr(sys.modules.get("__main__"), "__name__", "__main__")


def _renamed(name: str, old: str, new: str) -> str:
    first, dot, rest = name.partition(".")
    return new + dot + rest if first == old else name
