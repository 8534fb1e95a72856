"""Check answers against their schemas without ever blocking the event loop for long.

The validator cannot be interrupted, and a recursive schema or a regular expression can cost it minutes and gigabytes.
So only checks that are known to be cheap run here. The others run in a helper process with limits on time and memory.
"""

import atexit
import logging
import subprocess
import sys
from contextlib import suppress
from functools import cache, partial
from hashlib import blake2b
from typing import IO, Any, Final, cast

import msgspec

from wsaios.definitions.fields import field_types
from wsaios.definitions.json_schema import Mismatch, parse_answer, schema_cost
from wsaios.definitions.labels import labels_in
from wsaios.definitions.loose_answers import repaired_fields
from wsaios.engines.tenant_threads import in_turn, turn
from wsaios.system import processes

CHECK_CPU_S: Final = 2.0
_EXPLAIN_CPU_S: Final = 0.25
_INLINE_CHARS: Final = 1 << 16
_INLINE_CHECK: Final = 2_000_000
_INLINE_EXPLAIN: Final = 50_000
"""Limits on the schema's parts times the answer's characters. Listing errors costs much more than finding one."""
_HELPERS: Final = 4
_START: Final = "import sys; sys.path += sys.argv[1:]; import wsaios.inference.serving.answer_helper as h; h.main()"
_STOPPED: Final = (-15, -9)
"""The exit statuses after SIGTERM and SIGKILL."""
_idle: list[subprocess.Popen[bytes]] = []


class TooCostly(Exception):
    """Checking an answer takes more time or memory than is allowed."""


async def checked_answer(text: str, schema: dict[str, Any], *, cut_off: bool) -> Any:
    """Return what `parse_answer` returns.

    Raises:
        Mismatch: no value in the text fits.
        TooCostly: it is unknown whether one does.
    """
    if labels_in(schema) is not None:
        return parse_answer(text, schema, cut_off=cut_off)
    encoded = msgspec.json.encode(schema)
    cost = schema_cost(encoded)
    steps = cost.parts * len(text) if cost.linear and len(text) <= _INLINE_CHARS else sys.maxsize
    if steps <= _INLINE_EXPLAIN:
        return parse_answer(text, schema, cut_off=cut_off)
    try:
        if steps <= _INLINE_CHECK:
            return parse_answer(text, schema, cut_off=cut_off, explain=False)
        return await _in_helper(text, encoded, CHECK_CPU_S, cut_off=cut_off, explain=False)
    except Mismatch:
        with suppress(TooCostly):
            await _in_helper(text, encoded, _EXPLAIN_CPU_S, cut_off=cut_off, explain=True)
        raise


async def checked_fields(text: str, schema: dict[str, Any], *, cut_off: bool) -> Any:
    """Return the `checked_answer` to `fields`, or else its `repaired_fields` if they fit."""
    try:
        return await checked_answer(text, schema, cut_off=cut_off)
    except Mismatch:
        repaired = None if cut_off else repaired_fields(text, field_types(schema))
        if repaired is None or not await still_fits(repaired, schema):
            raise
        return repaired


async def still_fits(value: object, schema: dict[str, Any] | None) -> bool:
    """Return whether a stored result fits its schema. An earlier release may have checked it less strictly."""
    if schema is not None:
        try:
            await checked_answer(msgspec.json.encode(value).decode(), schema, cut_off=False)
        except Mismatch, TooCostly:
            return False
    return True


async def _in_helper(text: str, schema: bytes, cpu_s: float, *, cut_off: bool, explain: bool) -> Any:
    request = msgspec.json.encode([text, msgspec.Raw(schema), cut_off, explain, cpu_s])
    digest = blake2b(schema, digest_size=8).digest()
    # Schemas take turns, so a batch with a costly one delays another schema by at most one check.
    async with turn("schema", digest):
        key = "schema helper", digest[0] % _HELPERS
        try:
            reply = await in_turn(key, _ask, request)
        except OSError as error:
            # The answer is paid for, and the fault is neither its own nor the schema's.
            _warn_once(str(error))
            check = partial(parse_answer, text, msgspec.json.decode(schema), cut_off=cut_off, explain=explain)
            return await in_turn(key, check)
    if not reply.endswith(b"\n"):
        raise TooCostly(f"checking the answer against the schema takes more than {cpu_s:g} s or too much memory")
    fits, value = msgspec.json.decode(reply)
    if not fits:
        raise Mismatch(value)
    return value


@cache
def _warn_once(reason: str) -> None:
    logging.getLogger("wsaios").warning("answers are checked without limits on time and memory: %s", reason)


def _ask(request: bytes, *, again: bool = True) -> bytes:
    """Return a helper's reply, which is incomplete if a limit has ended the helper.

    Raises:
        OSError: no helper can be started.
    """
    helper = _take_helper()
    requests = cast("IO[bytes]", helper.stdin)
    replies = cast("IO[bytes]", helper.stdout)
    reply = b""
    with suppress(OSError):
        requests.write(request + b"\n")
        requests.flush()
        reply = replies.readline()
    if reply.endswith(b"\n"):
        _idle.append(helper)
        return reply
    # A service manager signals all of a service's processes, while this one still finishes its calls.
    was_stopped = helper.wait() in _STOPPED
    _end(helper)
    return _ask(request, again=False) if was_stopped and again else reply


def _take_helper() -> subprocess.Popen[bytes]:
    with suppress(IndexError):
        while (helper := _idle.pop()).poll() is not None:
            _end(helper)
        return helper
    return _start_helper()


def _start_helper() -> subprocess.Popen[bytes]:
    # Notebooks and serverless runtimes add the folders of their packages to `sys.path` after Python has started.
    # The folders go last, so that a user's file cannot replace a standard module.
    command = [sys.executable or "", "-P", "-c", _START, *map(str, sys.path)]
    pipe = subprocess.PIPE
    # It must not get the terminal's Ctrl-C while this process finishes its calls.
    helper = subprocess.Popen(  # noqa: S603
        command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL, **processes.detached()
    )
    if b"ready\n" not in cast("IO[bytes]", helper.stdout):
        _end(helper)
        raise OSError(f"the helper process did not start with {sys.executable}")
    return helper


def _end(helper: subprocess.Popen[bytes]) -> None:
    with suppress(OSError), helper:
        helper.kill()


@atexit.register
def _end_idle() -> None:
    while _idle:
        _end(_idle.pop())
