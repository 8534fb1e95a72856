"""Refuse a ledger whose time is far ahead of the clock.

A ledger's time never goes back, so a scheduler would run delayed tasks early and let others expire. Only a person can
tell whether the clock is wrong now, or was wrong before.
"""

from wsaios.kernel.costs.usage import DAY_US
from wsaios.kernel.errors import LedgerBroken
from wsaios.kernel.reports.views import moment
from wsaios.system import shell


def check_clock(ledger: str, latest_us: int, now_us: int) -> None:
    """Raise `LedgerBroken` if the latest time that the ledger has recorded is more than a day ahead of `now_us`."""
    if latest_us - now_us > DAY_US:
        latest, now = (f"{moment(at_us):%Y-%m-%d %H:%M} UTC" for at_us in (latest_us, now_us))
        raise LedgerBroken(
            ledger,
            f"its time, {latest}, is more than a day ahead of this machine's clock, {now}; correct the clock or, if it "
            f"is right, run: wsaios ledger repair-clock --ledger {shell.quote(ledger)}",
        )
