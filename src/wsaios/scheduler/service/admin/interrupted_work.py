"""Say which batches and runs are paused because their commands were interrupted."""

import msgspec

from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import RecoveryState
from wsaios.kernel.ports.log import Log
from wsaios.kernel.storage.cli_work import COMMANDS, CommandWork, work_command


def log_interrupted_work(opening: RecoveryState, log: Log) -> None:
    """Log each such batch and run of a ledger that has just been opened, with how to resume it."""
    records = {name: msgspec.convert(value, CommandWork) for part, name, value in opening.facts if part == COMMANDS}
    if not records:
        return
    # A record outlasts its work until the next start.
    unfinished = {encode(run.id, "run") for run in opening.runs}
    unfinished |= {encode(batch.id, "batch") for batch in opening.batches}
    for name in sorted(name for name in records.keys() & unfinished if records[name].interrupted):
        advice = f"to resume it, repeat its command, or run `{work_command('resume', name)}` on this ledger"
        log.warning("work is paused, because its command was interrupted", work=name, reason=advice)
