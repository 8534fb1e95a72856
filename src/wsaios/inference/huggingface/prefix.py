"""Read the start that a batch's prompts have in common, such as a system text, only once."""

import inspect
from itertools import takewhile
from typing import Any, Final

import torch
from transformers.cache_utils import DynamicCache, DynamicLayer

_MIN_SAVED_TOKENS: Final = 32
_ARGUMENTS: Final = {"cache", "position_ids", "logits_to_keep"}


def shared_prefix(model: Any, prompts: list[list[int]]) -> tuple[int, Any]:
    """Return the length of the common prefix and a key-value cache that holds it for every row, or else 0 and None.

    The caller must pad between the prefix and the rest of each prompt.
    """
    # Generation starts from each prompt's last token, so that is never part of the prefix.
    columns = zip(*(prompt[:-1] for prompt in prompts), strict=False)
    prefix = [column[0] for column in takewhile(lambda column: len(set(column)) == 1, columns)]
    if len(prefix) * (len(prompts) - 1) < _MIN_SAVED_TOKENS or not _allows_inner_padding(model):
        return 0, None
    cache = DynamicCache(config=model.config)
    with torch.no_grad():
        model(input_ids=torch.tensor([prefix], device=model.device), cache=cache, logits_to_keep=1)
    cache.batch_repeat_interleave(len(prompts))
    return len(prefix), cache


def _allows_inner_padding(model: Any) -> bool:
    """Return whether the model has rotary positions and only full attention. A sliding window would count the gap."""
    usual = model.generation_config
    takes = inspect.signature(model.forward).parameters
    if usual.use_cache is False or usual.cache_implementation or not takes.keys() >= _ARGUMENTS:
        return False
    if not getattr(model.config, "rope_parameters", None) or getattr(model.config, "sliding_window", None):
        return False
    return {type(layer) for layer in DynamicCache(config=model.config).layers} == {DynamicLayer}
