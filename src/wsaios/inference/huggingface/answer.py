"""One row's answer while it is generated: when it ends, and which text may be streamed."""

from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any

from wsaios.inference.huggingface.logprobs import Scored, entry_of
from wsaios.kernel.ports.model import ModelOutput


class Answer:
    """Collects tokens until one of `end_tokens`, one of the `stops` strings, or `max_tokens`.

    Attributes:
        finish_reason: ``stop`` or ``length``; None while the answer goes on.
        scores: The log probabilities of `tokens`, which the generator appends if they are wanted.
    """

    def __init__(
        self, decode: Callable[[list[int]], str], end_tokens: Collection[int], stops: Sequence[str], max_tokens: int
    ) -> None:
        self.tokens: list[int] = []
        self.max_tokens = max_tokens
        self.finish_reason: str | None = None
        self.scores: list[Scored] = []
        self._decode = decode
        self._end_tokens = end_tokens
        self._stops = stops
        self._streamed = 0

    def add(self, token: int) -> None:
        """Append a token, unless the answer has ended."""
        if self.finish_reason is not None:
            return
        self.tokens.append(token)
        if token in self._end_tokens or (self._stops and self._stop_at(self._decode(self.tokens)) is not None):
            self.finish_reason = "stop"
        elif len(self.tokens) >= self.max_tokens:
            self.finish_reason = "length"

    def certain_text(self) -> str:
        """Return the text so far, without an ending that may be part of a character or of a stop string."""
        text = self._text().rstrip("\N{REPLACEMENT CHARACTER}")
        held = max((n for stop in self._stops for n in range(len(stop)) if text.endswith(stop[:n])), default=0)
        return text[: len(text) - held]

    def take_piece(self) -> str:
        """Return the part of `certain_text` that is new."""
        piece = self.certain_text()[self._streamed :]
        self._streamed += len(piece)
        return piece

    def output(self, input_tokens: int) -> ModelOutput:
        """Return the text that `take_piece` has not returned, with the finish reason and the token counts."""
        text = self._text()
        logprobs = {"content": self._entries(self.scores, text)} if self.scores else None
        return ModelOutput(
            text[self._streamed :], self.finish_reason, input_tokens, len(self.tokens), logprobs=logprobs
        )

    def _entries(self, scores: list[Scored], text: str) -> list[dict[str, Any]]:
        """Describe the tokens of `text`, without special ones and those of a stop string."""
        count = len(self.tokens)
        while count and self._decode(self.tokens[: count - 1]).startswith(text):
            count -= 1
        entries = []
        before = list[int]()
        for score in scores[:count]:
            if (entry := entry_of(score, partial(self._text_after, before)))["token"] or self._adds_text(score.token):
                entries.append(entry)
                before = [score.token]
        return entries

    def _text_after(self, before: list[int], token: int) -> str:
        # Decoded alone, a SentencePiece token loses its leading space.
        start = self._decode(before)
        both = self._decode([*before, token])
        return both[len(start) :] if both.startswith(start) and both != start else self._decode([token])

    def _adds_text(self, token: int) -> bool:
        """Return whether a token is more than a marker. A space at the very start decodes to nothing, too."""
        return bool(self._decode([token, token]))

    def _text(self) -> str:
        text = self._decode([token for token in self.tokens if token not in self._end_tokens])
        return text[: self._stop_at(text)]

    def _stop_at(self, text: str) -> int | None:
        return min((text.index(stop) for stop in self._stops if stop in text), default=None)
