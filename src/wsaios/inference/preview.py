"""Show a model's answer as live text while the model writes it."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final

from wsaios.kernel.models.thinking import CLOSING_TAG, OPENING_TAG, ThinkingSplitter
from wsaios.kernel.tasks.live_text import TextPiece

_CLOSING_LINE: Final = f"\n{CLOSING_TAG}\n"


class Preview:
    """Writes one row's answer to the part `name`. Like the result, it leaves out the model's thinking.

    Attributes:
        row: The row's position in the call of the model's handler.
        must_stream: As in `Attempt`.
    """

    def __init__(self, row: int, name: str, write: Callable[[int, TextPiece], None], *, must_stream: bool) -> None:
        self.row = row
        self.must_stream = must_stream
        self._name = name
        self._write = write
        self.restart()

    def restart(self) -> None:
        """Have the next text replace what was written, because the request is being sent again."""
        self._splitter = ThinkingSplitter()
        self._has_begun = False
        self._has_opening_tag = False
        self._tail = ""

    def add(self, text: str) -> None:
        """Take the next piece of the answer."""
        if not self._has_opening_tag:
            text = self._restart_after_thinking(text)
        _, answer = self._splitter.add(text)
        if answer:
            self._write(self.row, TextPiece(self._name, answer, restart=not self._has_begun))
            self._has_begun = True

    def _restart_after_thinking(self, text: str) -> str:
        """Return the text to add. If it ends thinking whose opening tag was in the prompt, the part starts again."""
        recent = self._tail + text
        before, closing, after = recent.partition(_CLOSING_LINE)
        self._tail = recent[-len(_CLOSING_LINE) :]
        if OPENING_TAG in before:
            self._has_opening_tag = True
        elif closing:
            self.restart()
            self._has_opening_tag = True
            return OPENING_TAG + CLOSING_TAG + after
        return text


current_preview: Final[ContextVar[Preview | None]] = ContextVar("wsaios_preview", default=None)
"""The preview of the request that is being sent to a server. It is not in the input, which digests and caches read."""
