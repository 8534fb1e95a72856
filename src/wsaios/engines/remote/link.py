"""Exactly-once, ordered delivery over a transport that may lose or repeat messages (go-back-N)."""

from collections import deque


class Link[T]:
    """One side's state of a session: the messages that it may have to send again, and how many it has received."""

    def __init__(self) -> None:
        self.sent = 0
        self.received = 0
        self.acknowledged = 0
        self.unacknowledged: deque[tuple[int, T]] = deque()
        self._sent_at_check = 0

    def add(self, body: T) -> int:
        """Keep an outgoing message until it is acknowledged, and return its number."""
        self.sent += 1
        self.unacknowledged.append((self.sent, body))
        return self.sent

    def acknowledge(self, number: int) -> None:
        """Forget the outgoing messages up to this number."""
        self.acknowledged = max(self.acknowledged, number)
        while self.unacknowledged and self.unacknowledged[0][0] <= number:
            self.unacknowledged.popleft()

    def accept(self, number: int) -> bool:
        """Return whether an incoming message is the next one. Any other is a duplicate, or follows a gap."""
        if number != self.received + 1:
            return False
        self.received = number
        return True

    def overdue(self) -> list[T]:
        """Return the messages to send again: all of them, if the oldest was already waiting at the previous call.

        They end with number `sent`. Send them as one message: many could delay the acknowledgements that end this.
        """
        before = self._sent_at_check
        self._sent_at_check = self.sent
        stalled = bool(self.unacknowledged) and self.unacknowledged[0][0] <= before
        return [body for _, body in self.unacknowledged] if stalled else []
