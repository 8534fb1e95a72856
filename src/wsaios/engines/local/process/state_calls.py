"""Carry a handler's calls of the state from its worker process to the scheduler's process, and the answers back."""

import os
import threading
from collections.abc import Callable
from queue import SimpleQueue

from wsaios.engines.local.process.wire import StateAnswer, StateRequest
from wsaios.kernel.errors import InvalidInput, NotPossible, VersionConflict
from wsaios.kernel.ports.component_calls import ComponentCall


class StateCaller:
    """Sends the calls of a worker's threads, one at a time. The thread that reads the control pipe fills `answers`."""

    def __init__(self, send: Callable[[StateRequest], None]) -> None:
        self._send = send
        self._pid = os.getpid()
        self._lock = threading.Lock()
        self._seq = 0
        self.answers: SimpleQueue[StateAnswer] = SimpleQueue()

    def __call__(self, call: ComponentCall) -> bytes:
        """Wait for the answer to a call and return it, or raise its error."""
        if os.getpid() != self._pid:
            raise NotPossible("use", "context.state", "in the process that forked this one", "use a wsaios.Client here")
        with self._lock:
            self._seq += 1
            self._send(StateRequest(self._seq, call))
            # Skip the answers to calls that an exception from a signal handler interrupted.
            answer = next(each for each in iter(self.answers.get, None) if each.seq == self._seq)
        if answer.conflict is not None:
            raise VersionConflict(*answer.conflict)
        if answer.invalid is not None:
            raise InvalidInput(*answer.invalid)
        return answer.result


def answer_to(request: StateRequest, call_state: Callable[[ComponentCall], bytes]) -> StateAnswer:
    """Make the call that a worker requested."""
    try:
        return StateAnswer(request.seq, call_state(request.call))
    except VersionConflict as error:
        return StateAnswer(request.seq, conflict=(error.key, error.expected, error.actual))
    except InvalidInput as error:
        return StateAnswer(request.seq, invalid=(error.field, error.reason))
