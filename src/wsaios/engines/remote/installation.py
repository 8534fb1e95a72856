"""Keep a worker with one installation when the schedulers of several use its broker and lane name."""

import hashlib
import os
import socket
from typing import Final

from wsaios.config.sections.lanes import RemoteLane
from wsaios.engines.local.tracker import Warn

_NAMED: Final = "name:"
_HINT: Final = "restart the worker to move it, and give each installation its own lane name, broker or `installation`"


def installation_of(config: RemoteLane) -> str:
    """Identify this process's installation: by its name if it has one, or else by machine and configuration file."""
    if config.installation is not None:
        return _NAMED + config.installation
    if not config.file:
        return ""
    parts = (socket.gethostname(), os.path.realpath(config.file))
    return "/".join(hashlib.blake2b(os.fsencode(part), digest_size=6).hexdigest() for part in parts)


class Installation:
    """Decides which ledgers a worker may serve.

    Any leader of the current ledger is accepted, wherever it runs. Another ledger is accepted only from the same
    installation, as when one `batch run` follows another.
    """

    def __init__(self, config: RemoteLane, warn: Warn) -> None:
        self._own = installation_of(config)
        self._warn = warn
        self._ledger = self._served = ""
        self._postponed: set[str] = set()
        self._refused: set[str] = set()
        self._asking: set[str] = set()
        self._rivals: set[str] = set()

    def accepts(self, ledger: str, installation: str, *, abandoned: bool) -> bool:
        """Return whether the worker may obey a command. Call it for every command.

        Args:
            ledger: The identity of the scheduler's ledger.
            installation: The scheduler's `installation_of`.
            abandoned: The current ledger's leader has been away for much longer than a restart takes.
        """
        if ledger == self._ledger:
            # Two ledgers that are in use at once do not succeed each other.
            while self._asking:
                self._rivals.add(self._asking.pop())
            return True
        if self._own.startswith(_NAMED) or installation.startswith(_NAMED):
            allowed = installation == self._own
        elif self._ledger:
            allowed = installation == self._served
        else:
            return not self._postpones(installation)
        if not allowed and ledger not in self._refused:
            self._refused.add(ledger)
            self._warn("ignoring the scheduler of another installation", ledger=ledger, reason=_HINT)
        if installation:
            self._asking.add(ledger)
        return allowed and (abandoned or ledger not in self._rivals)

    def joined(self, ledger: str, installation: str) -> None:
        """Record the scheduler that the worker serves from now on."""
        self._ledger = ledger
        self._served = installation
        self._rivals.discard(ledger)
        self._asking.clear()

    def _postpones(self, installation: str) -> bool:
        """Skip the first request from another file on this machine, so that the worker's own scheduler can answer."""
        is_neighbour = installation != self._own and installation.partition("/")[0] == self._own.partition("/")[0]
        if not is_neighbour or installation in self._postponed:
            return False
        self._postponed.add(installation)
        return True
