"""Maps errors to gRPC statuses."""

import math
import traceback
from typing import Any, Final

from grpc import StatusCode

from wsaios.kernel import errors
from wsaios.kernel.ports.log import Log

_MAX_DETAIL_BYTES: Final = 2000
"""Clients refuse more than 8 KiB of trailers, and percent-encoding can triple the text."""

CODES: Final[tuple[tuple[type[Exception], StatusCode], ...]] = (
    (errors.Unauthenticated, StatusCode.UNAUTHENTICATED),
    (errors.Forbidden, StatusCode.PERMISSION_DENIED),
    (errors.RateLimited, StatusCode.RESOURCE_EXHAUSTED),
    (errors.QuotaExceeded, StatusCode.RESOURCE_EXHAUSTED),
    (errors.QueueFull, StatusCode.RESOURCE_EXHAUSTED),
    (errors.IdempotencyConflict, StatusCode.ALREADY_EXISTS),
    (errors.VersionConflict, StatusCode.ABORTED),
    (errors.NotPossible, StatusCode.FAILED_PRECONDITION),
    (errors.CallerError, StatusCode.INVALID_ARGUMENT),
    (errors.MissingExtra, StatusCode.UNIMPLEMENTED),
    (errors.IllegalTransition, StatusCode.INTERNAL),
    (errors.WsaiosError, StatusCode.UNAVAILABLE),
    (Exception, StatusCode.INTERNAL),
)
"""The first matching class applies. Caller errors that are a `LookupError`, such as `UnknownTask`, get NOT_FOUND."""


async def abort(context: Any, error: Exception, log: Log) -> None:
    """End a call with the status for an error. A message that may name the server's paths or hosts is only logged."""
    kind, code = next(row for row in CODES if isinstance(error, row[0]))
    if kind is errors.CallerError and isinstance(error, LookupError):
        code = StatusCode.NOT_FOUND
    detail = str(error)
    if isinstance(error, errors.InvalidValues):
        detail = "; ".join(f"{pointer}: {message}" for pointer, message in error.wrong)
    elif not isinstance(error, errors.CallerError | errors.MissingExtra):
        reason = detail if code is StatusCode.UNAVAILABLE else "".join(traceback.format_exception(error))
        log.error("a gRPC call failed", reason=reason)
        detail = "the server could not answer; its log has the cause"
        if isinstance(error, errors.Unacknowledged):
            detail = "the call may or may not have taken effect; send it again with the same idempotency-key"
    wait_s = getattr(error, "retry_after_s", None)
    trailers = () if wait_s is None else (("retry-after", str(max(1, math.ceil(wait_s)))),)
    await context.abort(code, detail.encode(errors="replace")[:_MAX_DETAIL_BYTES].decode(errors="ignore"), trailers)
