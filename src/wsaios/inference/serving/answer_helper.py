"""The helper process of `answer_checks`. It answers one request a line, and dies when one exceeds a limit."""

import resource
import signal
import sys
from contextlib import suppress
from typing import Final

import msgspec

from wsaios.scheduler.planning.json_schema import Mismatch, check_schema, parse_answer

_MEMORY_BYTES: Final = 192 << 20
_MEMORY_PER_BYTE: Final = 16


def main() -> None:
    """Serve until standard input ends."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    _, most_bytes = resource.getrlimit(resource.RLIMIT_DATA)
    sys.stdout.buffer.write(b"\nready\n")
    sys.stdout.buffer.flush()
    for line in sys.stdin.buffer:
        text, schema, cut_off, explain, cpu_s = msgspec.json.decode(line)
        with suppress(ValueError, OSError):  # the system may have a lower limit, or none of this kind
            resource.setrlimit(resource.RLIMIT_DATA, (_MEMORY_BYTES + _MEMORY_PER_BYTE * len(line), most_bytes))
        check_schema("schema", schema)
        # This timer counts CPU time, so a busy machine fails no check. Its signal ends the process.
        signal.setitimer(signal.ITIMER_PROF, cpu_s)
        try:
            reply = True, parse_answer(text, schema, cut_off=cut_off, explain=explain)
        except Mismatch as mismatch:
            reply = False, str(mismatch)
        signal.setitimer(signal.ITIMER_PROF, 0)
        sys.stdout.buffer.write(msgspec.json.encode(reply) + b"\n")
        sys.stdout.buffer.flush()
