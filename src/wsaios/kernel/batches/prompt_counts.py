"""Find the prompts that a server has cut, by comparing the token counts that it reports for the rows of a batch.

Such a server reports the same highest count for prompts of clearly different lengths, and a lower one for a short
prompt. That may show only after a row has finished, so rows and batches record counts, and a reader draws the
conclusion.

Whole prompts share a count too, by chance or because a text was split by tokens. So a difference in length is clear
only if the bytes per token of the batch's other prompts do not explain it.

For example, a server reports 1,000 tokens for a prompt of 4,000 bytes, and 4,096 for prompts of both 17,000 and 20,000
bytes. Those two count as cut, because:

- 4,096 is near a multiple of 512. Any other count would have to be at least 2,000.
- Their lengths differ by at least 300 bytes and 5 %. Any other count would need 20 %.
- At 4 bytes per token and with a margin of 5 %, 4,096 tokens explain only 17,203 bytes. This would not be needed if one
  prompt were twice as long as the other.
"""

from typing import Final, NamedTuple

from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.costs.usage import PromptCount
from wsaios.kernel.storage.batch_meta import Meta

_CONTEXT_STEP: Final = 512
_CONTEXT_SLACK: Final = 8
_SMALLEST_ODD_CONTEXT: Final = 2000
"""A lower count that is not round is more likely the size into which a user has split a text."""
# Two whole prompts may have the same count by chance, but hardly a round one.
_CLEAR_RATIO: Final = 1.2
_CLEAR_RATIO_IF_ROUND: Final = 1.05
_CLEAR_BYTES: Final = 300
_ALWAYS_CLEAR_RATIO: Final = 2
_MARGIN: Final = 1.05


class _Counts(NamedTuple):
    """What one endpoint has reported.

    Attributes:
        shortest_bytes, longest_bytes: The lengths of the prompts that had the `highest` count.
        earlier_limit: A round count at which it cut prompts before its context length was raised, or 0.
        min_token_bytes, max_token_bytes: The range of bytes per token among the prompts with lower counts, or 0.
    """

    lowest: int
    highest: int = 0
    shortest_bytes: int = 0
    longest_bytes: int = 0
    earlier_limit: int = 0
    min_token_bytes: float = 0.0
    max_token_bytes: float = 0.0

    @property
    def shows_limit(self) -> bool:
        """Whether the endpoint cuts prompts at the `highest` count."""
        is_round = is_round_context(self.highest)
        if self.highest < _SMALLEST_ODD_CONTEXT and not is_round:
            return False
        ratio = _CLEAR_RATIO_IF_ROUND if is_round else _CLEAR_RATIO
        explained = min(self._explained_bytes, self.shortest_bytes * _ALWAYS_CLEAR_RATIO)
        clearly_longer = max(self.shortest_bytes * ratio, self.shortest_bytes + _CLEAR_BYTES, explained)
        return self.lowest < self.highest and self.longest_bytes >= clearly_longer

    @property
    def _explained_bytes(self) -> float:
        """How long a whole prompt with the `highest` count can be, judging by the prompts with lower counts."""
        if not self.min_token_bytes:
            return 0.0
        # The second term applies if those prompts are in a language with more bytes per token.
        tokens = min(self.highest, self.shortest_bytes / self.min_token_bytes)
        return tokens * self.max_token_bytes * _MARGIN

    def including(self, tokens: int, size_bytes: int) -> _Counts:
        """Return the counts with one more prompt. Its size is 0 if it was not measured."""
        counts = self._replace(lowest=tokens) if tokens < self.lowest else self
        if tokens < self.highest or not size_bytes:
            return counts.with_whole(tokens, size_bytes)
        if tokens == self.highest:
            sizes = (self.shortest_bytes, self.longest_bytes, size_bytes)
            return self._replace(shortest_bytes=min(sizes), longest_bytes=max(sizes))
        # In an input that is sorted by length, every count is the highest for a while. So this needs more evidence.
        is_clear = self.longest_bytes >= max(self.shortest_bytes * _CLEAR_RATIO, self._explained_bytes)
        if is_clear and self.shows_limit and is_round_context(self.highest):
            counts = counts._replace(earlier_limit=self.highest)
        counts = counts.with_whole(self.highest, self.shortest_bytes).with_whole(self.highest, self.longest_bytes)
        return counts._replace(highest=tokens, shortest_bytes=size_bytes, longest_bytes=size_bytes)

    def with_whole(self, tokens: int, size_bytes: int) -> _Counts:
        """Return the counts with a range of bytes per token that covers a prompt below the highest count."""
        if not size_bytes or tokens == self.earlier_limit:
            return self
        token_bytes = round(size_bytes / tokens, 2)
        if self.min_token_bytes <= token_bytes <= self.max_token_bytes:
            return self
        return self._replace(
            min_token_bytes=min(self.min_token_bytes or token_bytes, token_bytes),
            max_token_bytes=max(self.max_token_bytes, token_bytes),
        )


def is_round_context(tokens: int) -> bool:
    """Return whether a count is within a few special tokens of a usual context length."""
    return (tokens + _CONTEXT_SLACK) % _CONTEXT_STEP <= 2 * _CONTEXT_SLACK


def note_prompt(meta: Meta, handler: str, origin: Origin, tokens: int) -> bool:
    """Add the count of an answered prompt to its batch's `meta`, and return whether that has changed it."""
    known = meta.get("prompt_token_counts", {})
    key = _key(handler, origin.endpoint)
    before = _Counts(*known[key]) if key in known else None
    after = (before or _Counts(tokens)).including(tokens, origin.prompt_bytes)
    if after == before:
        return False
    meta["prompt_token_counts"] = known | {key: list(after)}
    return True


def may_prove_cut(meta: Meta, prompt: PromptCount) -> bool:
    """Return whether a prompt that was noted in a batch has a count that is, or may turn out to be, a limit."""
    counts = _counts_of(meta, prompt)
    return prompt.tokens in {counts.highest, counts.earlier_limit}


def was_cut(meta: Meta, prompt: PromptCount) -> bool:
    """Return whether the answers of a batch so far show that one of its prompts was cut."""
    counts = _counts_of(meta, prompt)
    return prompt.tokens == counts.earlier_limit or (prompt.tokens == counts.highest and counts.shows_limit)


def _counts_of(meta: Meta, prompt: PromptCount) -> _Counts:
    return _Counts(*meta.get("prompt_token_counts", {}).get(_key(prompt.handler, prompt.endpoint), [0]))


def _key(handler: str, endpoint: str) -> str:
    return f"{handler} {endpoint}"
