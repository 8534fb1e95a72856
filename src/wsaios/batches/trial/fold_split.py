"""Divide examples into folds."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from wsaios.definitions.examples import Example, prompt_key
from wsaios.inference.nearest_label import label_texts
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.reports.views import amount


class Fold(NamedTuple):
    """The examples that are `held_out` and graded, and the others, from which the model learns for them."""

    held_out: list[Example]
    training: list[Example]


def split(examples: Sequence[Example], count: int) -> list[Fold]:
    """Return `count` folds of about equal size, over which each label is spread evenly.

    The folds do not depend on the examples' order. Texts that differ only in letter case or spaces share a fold.

    Raises:
        InvalidInput: there are fewer different texts than folds.
    """
    fold_of_text: dict[str, int] = {}
    for prompt, _ in sorted(examples, key=lambda example: (str(example[1]), example[0])):
        fold_of_text.setdefault(_text_key(prompt), len(fold_of_text) % count)
    if len(fold_of_text) < count:
        reason = (
            f"each of the {count} folds needs an example, but they have {amount(len(fold_of_text), 'different text')}"
        )
        raise InvalidInput(option("folds"), reason)
    folds = [Fold([], []) for _ in range(count)]
    for example in examples:
        own = folds[fold_of_text[_text_key(example[0])]]
        for fold in folds:
            (fold.held_out if fold is own else fold.training).append(example)
    return folds


def with_every_label(fold: Fold, labels: Mapping[str, str]) -> list[Example]:
    """Return the fold's training examples for an embedding model, which needs one of each label.

    If a label's only example is held out, the label's name and description take its place.
    """
    examples = list(fold.training)
    present = {label for _, label in examples}
    taken = {prompt_key(prompt) for prompt, _ in (*fold.training, *fold.held_out)}
    for label, name in zip(labels, label_texts(labels), strict=True):
        if label not in present:
            text = name
            while prompt_key(text) in taken:  # it would contradict that example, or reveal its label
                text += "."
            taken.add(prompt_key(text))
            examples.append((text, label))
    return examples


def _text_key(prompt: str) -> str:
    return prompt_key(prompt).casefold()
