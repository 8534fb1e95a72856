"""The failpoint hook for crash tests: kills the process at a named point, and records which points were reached."""

import os
from collections import Counter
from collections.abc import Mapping
from typing import Final

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.failpoints import FAILPOINTS, Failpoint, nothing
from wsaios.system import processes

TRACE: Final = "WSAIOS_FAILPOINT_TRACE"
"""The environment variable that names the trace file. Each failpoint is appended to it when first reached."""


def from_environment(value: str | None, environment: Mapping[str, str] = os.environ) -> Failpoint:
    """Return a hook that kills the process at the n-th hit of a failpoint.

    `value` looks like ``"ledger.ended@3"``, or ``"ledger.ended"`` for the first hit. If it is None, the hook never
    kills and only writes the trace, if the environment names a trace file.

    Raises:
        InvalidInput: the failpoint is unknown, or the hit number is not a positive integer.
    """
    name, hit = _parse(value) if value else ("", 0)
    trace = environment.get(TRACE)
    if not value and not trace:
        return nothing
    hits: Counter[str] = Counter()

    def reached(place: str) -> None:
        hits[place] += 1
        if trace and hits[place] == 1:
            _append_trace(trace, place)
        if place == name and hits[place] == hit:
            processes.kill_self()

    return reached


def _parse(value: str) -> tuple[str, int]:
    name, mark, count = value.partition("@")
    if name not in FAILPOINTS:
        raise InvalidInput("failpoint", f"no failpoint is named {name!r}; choose from {', '.join(FAILPOINTS)}")
    if mark and (not count.isdecimal() or count == "0"):
        raise InvalidInput("failpoint", f"{value!r} asks for hit {count!r}; hits are counted from 1")
    return name, int(count or 1)


def _append_trace(trace: str, place: str) -> None:
    # A single append-mode write, so that lines from processes that share the trace do not interleave.
    file = os.open(trace, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    try:
        os.write(file, f"{place}\n".encode())
    finally:
        os.close(file)
