"""A broker in memory that loses, repeats and delays messages, and can be down or lose its data."""

import asyncio
from collections import deque

_KEPT_S = 4.0
_LONGEST_DELAY_S = 12.0


class Broker:
    """Like Redis, it has a stream of the workers' recent messages, and passes each command to one worker.

    Attributes:
        shares: The share of messages for each of "loss", "repeat" and "delay".
    """

    def __init__(self, rng, met):
        self._rng, self._met = rng, met
        self.shares = {}
        self.up = True
        self.schedulers, self.workers = [], {}
        self.stream = deque()
        self._resets = 0

    def reset(self):
        """Stop, and forget the stream and all messages on their way."""
        self.up = False
        self.stream.clear()
        self._resets += 1

    def carry(self, sender, arrive, message):
        """Take a message from `sender`, and call `arrive` with it later: once, twice or never."""
        loop = asyncio.get_running_loop()
        if not self.up or self._strikes("loss"):
            return
        for _ in range(1 + self._strikes("repeat")):
            # Messages that are not delayed keep their order.
            at_s = sender.sent_s = max(sender.sent_s + 1e-6, loop.time() + self._rng.uniform(0.001, 0.01))
            if self._strikes("delay"):
                at_s += self._rng.random() ** 2 * _LONGEST_DELAY_S
            loop.call_at(at_s, self._arrive, self._resets, arrive, message)

    def publish(self, message):
        """Append a worker's message to the stream."""
        now_s = asyncio.get_running_loop().time()
        self.stream.append((now_s, message))
        while self.stream[0][0] < now_s - _KEPT_S:
            self.stream.popleft()
        for end in self.schedulers:
            end.receive(message)

    def _arrive(self, resets, arrive, message):
        if resets == self._resets:
            arrive(message)

    def _strikes(self, fault):
        strikes = self._rng.random() < self.shares.get(fault, 0)
        self._met[f"message {fault}"] += strikes
        return strikes


class _End:
    """One process's connection. While it is cut, messages of both directions pile up, as they do in TCP."""

    def __init__(self, broker):
        self._broker = broker
        self._deliver = self._held = None
        self.sent_s = 0.0

    def cut(self):
        self._held = self._held or []

    def heal(self, *, late):
        """Reconnect. With `late`, the messages that piled up arrive now; otherwise they are lost."""
        held, self._held = self._held or [], None
        for function, arguments in held if late else ():
            function(*arguments)

    def receive(self, message):
        if self._held is not None:
            self._held.append((self.receive, (message,)))
        elif self._deliver is not None:
            self._deliver(message)

    def _send(self, arrive, message):
        if self._held is not None:
            self._held.append((self._send, (arrive, message)))
        else:
            self._broker.carry(self, arrive, message)


class SchedulerEnd(_End):
    """A `SchedulerTransport`."""

    @property
    def connected(self):
        return self._broker.up and self._held is None

    async def open(self, deliver):
        self._deliver = deliver
        self._broker.schedulers.append(self)
        for _, message in self._broker.stream:
            self.receive(message)

    def send(self, worker, message):
        self._send(self._broker.workers[worker].receive, message)

    def forget(self, worker):
        pass

    async def close(self):
        self._broker.schedulers.remove(self)
        self._deliver = None


class WorkerEnd(_End):
    """A `WorkerTransport`."""

    async def open(self, worker, deliver):
        self._deliver, self._broker.workers[worker] = deliver, self

    def send(self, message):
        self._send(self._broker.publish, message)

    async def close(self):
        self._deliver = None
