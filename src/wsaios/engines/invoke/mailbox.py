"""Pass items from any thread to the event loop, with one wake-up for all pending items."""

import asyncio
from collections import deque
from collections.abc import Callable


class Mailbox[T]:
    """A thread-safe queue that calls `deliver` on the event loop for each posted item, in order.

    `after` is called once per wake-up, after the deliveries. `items` holds what has not been delivered yet.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, deliver: Callable[[T], None], after: Callable[[], None]
    ) -> None:
        self._loop = loop
        self._deliver = deliver
        self._after = after
        self.items: deque[T] = deque()
        self._signalled = False

    def post(self, item: T) -> None:
        """Queue `item` for delivery. If the loop is closed, the item is dropped."""
        # The item is appended before the flag is read, and the loop clears the flag before it reads the items, so no
        # item is missed.
        self.items.append(item)
        if not self._signalled:
            self._signalled = True
            try:
                self._loop.call_soon_threadsafe(self._wake)
            except RuntimeError:
                self.items.clear()

    def collect(self) -> None:
        """Deliver all pending items now. Call this on the event loop."""
        items = self.items
        while items:
            self._deliver(items.popleft())

    def _wake(self) -> None:
        self._signalled = False
        self.collect()
        self._after()
