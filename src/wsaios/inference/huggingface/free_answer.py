"""Follow an unconstrained answer that can be asked for again with a constraint."""

from typing import Any

from wsaios.definitions.label_starts import LabelStarts
from wsaios.definitions.labels import is_multi_label, labels_in
from wsaios.kernel.models.thinking import CLOSING_TAG, OPENING_TAG, split_thinking


class FreeAnswer:
    """Judges the text that a model has written so far.

    Args:
        prompt: The text that the model has read, with its chat template.
        knows_thinking: Whether the model's vocabulary or template has the tag that ends thinking.
    """

    def __init__(self, schema: dict[str, Any], prompt: str, *, knows_thinking: bool) -> None:
        labels = labels_in(schema)
        self._starts = None if labels is None else LabelStarts(labels, several=is_multi_label(schema))
        self._prompt = prompt
        self._starts_in_thinking = prompt.rstrip().endswith(OPENING_TAG)
        is_turned_off = prompt.rstrip().endswith(CLOSING_TAG)
        self._may_think = (knows_thinking or OPENING_TAG in prompt or CLOSING_TAG in prompt) and not is_turned_off

    def may_become_usable(self, text: str) -> bool:
        """Return whether it is worth going on. For JSON it always is, since that is accepted after any other text."""
        if self._starts is None:
            return True
        if reasoning := self._finished_reasoning(text):
            return self._starts.accepts(text.removeprefix(reasoning))
        may_be_tag = OPENING_TAG.startswith(text.lstrip()[: len(OPENING_TAG)])
        return self._may_think or may_be_tag or self._starts.accepts(text)

    def reasoning(self, text: str) -> str | None:
        """Return the start of the text that a constrained answer continues; None if the model was still thinking."""
        if reasoning := self._finished_reasoning(text):
            return reasoning
        return None if self._starts_in_thinking or text.lstrip().startswith(OPENING_TAG) else ""

    def _finished_reasoning(self, text: str) -> str:
        return text.removesuffix(split_thinking(text, self._prompt)[1]) if CLOSING_TAG in text else ""
