"""The messages that carry the requests of a worker's calls, and their answers.

They are not numbered like reports and commands: any thread sends them, and they get through while a handler blocks the
worker's event loop. A `Poll` at each heartbeat makes up for those that are lost.
"""

import msgspec

from wsaios.engines.invoke.leader import Answer


class CallRequest(msgspec.Struct, array_like=True):
    """An encoded request of the call that runs `attempts`. A worker's ids only grow.

    Attributes:
        receipt: For a write of the state or the relations, the key under which the leader stores its answer, so that no
            leader applies it twice. A worker uses the key again for a later write.
        again: It has been sent before.
    """

    id: int
    attempts: list[tuple[int, int]]
    request: bytes
    receipt: str = ""
    again: bool = False


class Poll(msgspec.Struct, array_like=True):
    """Of the requests up to the id `last`, the worker waits only for those in `open`."""

    last: int
    open: list[int]


class Requests(msgspec.Struct, tag=True):
    """The body of a worker's message."""

    new: list[CallRequest] = []
    poll: Poll | None = None


class Answers(msgspec.Struct, array_like=True):
    """A part of each command. `missing` are the ids of requests that the worker must send again."""

    answers: list[Answer] = []
    missing: list[int] = []
