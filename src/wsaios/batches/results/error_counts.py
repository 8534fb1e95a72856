"""The most frequent errors of a batch."""

import re
from collections import Counter
from collections.abc import AsyncIterator
from typing import Final

import msgspec

from wsaios.kernel.cut_off import BEFORE_ANSWER
from wsaios.kernel.ids import decode
from wsaios.kernel.reports.views import Status, clipped
from wsaios.kernel.states import State
from wsaios.scheduler.requests import ListTasks, Responder

TOP_ERRORS: Final = 5
_UNSUCCESSFUL: Final = [int(state) for state in (State.FAILED, State.CANCELLED, State.EXPIRED, State.LOST)]
_PAGE: Final = 1000
_MAX_GROUPS: Final = 1000
_MESSAGE_CHARS: Final = 400
_NOISE: Final = re.compile(r"For more information check: \S+|[\x00-\x1f\x7f-\x9f]")
"""The link that httpx adds to every status error, and control characters."""
_VARIABLE: Final = re.compile(r"\b(?![45][0-9][0-9]\b)\w*[0-9]\w*")
"""Numbers and ids, which differ between rows with the same error. HTTP error statuses do not match."""


class ErrorCount(msgspec.Struct, frozen=True):
    """An error and the number of rows that ended with it. `message` is that of the first row, on one line."""

    type: str
    message: str
    rows: int


async def top_errors(ledger: Responder, batch: int) -> tuple[ErrorCount, ...]:
    """Return a batch's most frequent errors. Those that differ only in numbers or the quoted answer count as one."""
    counts = Counter[tuple[str, str]]()
    examples: dict[tuple[str, str], str] = {}
    async for row in _unsuccessful(ledger, batch):
        failure = row.failure
        state = row.state
        kind = state.capitalize() if failure is None else failure.kind
        cause, _, answer = (row.reason or state if failure is None else failure.message).partition(BEFORE_ANSWER)
        message = one_line(f"{cause}; the first answer: {answer}" if answer else cause)
        group = kind, _VARIABLE.sub("", one_line(cause))
        if group not in counts and len(counts) >= _MAX_GROUPS:
            group = (kind, "\n")
            message = "various messages"
        counts[group] += 1
        examples.setdefault(group, message)
    return tuple(ErrorCount(group[0], examples[group], rows) for group, rows in counts.most_common(TOP_ERRORS))


async def _unsuccessful(ledger: Responder, batch: int) -> AsyncIterator[Status]:
    after = 0
    while page := await ledger.ask(ListTasks(_UNSUCCESSFUL, after, _PAGE, batch=batch)):
        for row in page:
            yield row
        after = decode(page[-1].id)


def one_line(message: str, chars: int = _MESSAGE_CHARS) -> str:
    """Shorten an error message to one line without control characters."""
    return clipped(" ".join(_NOISE.sub(" ", message).split()), chars)
