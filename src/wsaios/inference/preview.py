"""Show a model's answer as live text while the model writes it."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final

from wsaios.kernel.models.thinking import CLOSING_TAG, OPENING_TAG, ThinkingSplitter
from wsaios.kernel.tasks.live_text import REASONING, TextPiece

_CLOSING_LINE: Final = f"\n{CLOSING_TAG}\n"


class Preview:
    """Writes one row's answer to the part `name`. Like the result, it leaves out the model's thinking.

    With `shows_reasoning`, the thinking goes to a part of its own, whose name ends with `REASONING`.

    Attributes:
        row: The row's position in the call of the model's handler.
        must_stream: As in `Attempt`.
    """

    def __init__(
        self,
        row: int,
        name: str,
        write: Callable[[int, TextPiece], None],
        *,
        must_stream: bool,
        shows_reasoning: bool = False,
    ) -> None:
        self.row = row
        self.must_stream = must_stream
        self._name = name
        self._write = write
        self._shows_reasoning = shows_reasoning
        self.restart()

    def restart(self) -> None:
        """Have the next text replace what was written, because the request is being sent again."""
        self._splitter = ThinkingSplitter()
        self._has_begun = False
        self._has_opening_tag = False
        self._tail = ""
        self._has_reasoning = False
        self._held_reasoning = ""

    def add(self, text: str) -> None:
        """Take the next piece of the answer."""
        if not self._has_opening_tag:
            text = self._restart_after_thinking(text)
        thinking, answer = self._splitter.add(text)
        self._write_reasoning(thinking)
        if answer:
            self._write(self.row, TextPiece(self._name, answer, restart=not self._has_begun))
            self._has_begun = True

    def add_reasoning(self, text: str, split_at_key: Callable[[str], tuple[str, str]]) -> None:
        """Take the next piece of thinking that a server sends apart from the answer.

        `split_at_key` returns a text without the API key, and its end, which is held back if the key may begin there.
        """
        if self._shows_reasoning:
            shown, self._held_reasoning = split_at_key(self._held_reasoning + text)
            self._write_reasoning(shown)

    def _write_reasoning(self, text: str) -> None:
        if text and self._shows_reasoning:
            self._write(self.row, TextPiece(self._name + REASONING, text, restart=not self._has_reasoning))
            self._has_reasoning = True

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
