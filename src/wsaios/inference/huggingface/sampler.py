"""Choose each row's next token with that row's own parameters, so that different requests can share a batch."""

from typing import Any, Final

import torch
from transformers import TopKLogitsWarper, TopPLogitsWarper

from wsaios.inference.huggingface.params import GenerationParams

_GREEDY_BELOW: Final = 1e-5


class Sampler:
    """Samples for one row. `defaults` is the model's generation configuration."""

    def __init__(self, params: GenerationParams, defaults: Any) -> None:
        self._params = params
        sampling = defaults.do_sample or params.top_p is not None or params.top_k is not None
        usual = (defaults.temperature or 1.0) if sampling else 0.0
        self._temperature = usual if params.temperature is None else params.temperature
        top_k = defaults.top_k if params.top_k is None else params.top_k
        top_p = defaults.top_p if params.top_p is None else params.top_p
        self._filters = [TopKLogitsWarper(top_k)] if top_k else []
        if top_p is not None and top_p < 1:
            self._filters.append(TopPLogitsWarper(top_p))
        # A generator per row makes a seed independent of the other rows.
        self._random = torch.Generator()
        if params.seed is None:
            self._random.seed()
        else:
            self._random.manual_seed(params.seed % 2**64)

    def apply(self, scores: Any, generated: list[int]) -> None:
        """Change a row's scores, shape (n_vocabulary,), so that the token to generate has the highest."""
        params = self._params
        if generated and (params.frequency_penalty or params.presence_penalty):
            tokens, counts = torch.tensor(generated, device=scores.device).unique(return_counts=True)
            scores[tokens] -= counts * params.frequency_penalty + params.presence_penalty
        if self._temperature < _GREEDY_BELOW:
            return
        scaled = scores[None] / self._temperature
        for keep in self._filters:
            scaled = keep(None, scaled)
        scores[torch.multinomial(scaled[0].softmax(-1).cpu(), 1, generator=self._random).item()] = torch.inf
