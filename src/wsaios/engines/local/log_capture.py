"""Add the records of `logging` to the lines of the call that wrote them."""

import logging
from functools import cache, wraps

from wsaios.engines.invoke.call_log import add_record
from wsaios.engines.local.slot_release import CALL


@cache
def capture_records() -> None:
    """Start capturing in this process. Later calls do nothing.

    This wraps `Logger.callHandlers`. A handler on the root logger would turn off `basicConfig` and the default output
    of warnings, and `dictConfig` would remove it. A record factory would see records before the filters redact them.
    If another library replaces that method without calling the original, tasks' logs stay empty.
    """
    call_handlers = logging.Logger.callHandlers

    @wraps(call_handlers)
    def capturing(self: logging.Logger, record: logging.LogRecord) -> None:
        call_handlers(self, record)
        if (call := CALL.get()) is not None:
            add_record(call[1], record)

    logging.Logger.callHandlers = capturing  # type: ignore[method-assign]
