"""Label texts with a sequence classification model, inside a worker process."""

from typing import Any, NamedTuple

import torch
from transformers import AutoModelForSequenceClassification

from wsaios.inference.batching import padded_batches
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.huggingface.device import max_padding, set_up, size_mib
from wsaios.inference.huggingface.loading import encode_within, load
from wsaios.inference.huggingface.logprobs import entry_of, scored
from wsaios.inference.huggingface.params import ClassificationParams, parse
from wsaios.inference.huggingface.prompts import text_messages
from wsaios.inference.worker.child import Call
from wsaios.kernel.ports.model import ModelInput, ModelOutput


class _Row(NamedTuple):
    at: int
    tokens: list[int]
    top_logprobs: int | None


class Classifier:
    """Implements `Runner`. The answer is the likeliest label, which counts as one token."""

    def __init__(
        self, *, source: str, device: str | None, index: int, pool_size: int, batch_tokens: int, options: dict[str, Any]
    ) -> None:
        device = set_up(device, index, pool_size)
        self._model, self._tokenizer = load(source, device, options, lambda _: AutoModelForSequenceClassification)
        self.memory_mib = size_mib(self._model)
        config = self._model.config.get_text_config()
        self._pad_token = getattr(config, "pad_token_id", None)
        # Without a padding token, a model cannot tell where each text of a batch ends.
        self._batch_tokens = 1 if self._pad_token is None else batch_tokens
        self._max_padding = max_padding(device)
        # RoBERTa has two more positions than it can read tokens, which only its tokenizer says.
        positions = getattr(config, "max_position_embeddings", None) or -1
        self._context = min(positions, self._tokenizer.model_max_length) if positions > 0 else None

    def run(self, call: Call) -> list[ModelOutput | Exception]:
        """Label the texts in batches of similar length."""
        outputs: dict[int, ModelOutput | Exception] = {}
        rows = []
        for at, given in enumerate(call.inputs):
            try:
                rows.append(self._prepare(at, given))
            except InvalidRequest as error:
                outputs[at] = error
        for batch in padded_batches([len(row.tokens) for row in rows], self._batch_tokens, self._max_padding):
            if call.cancelled():
                return []
            chosen = [rows[index] for index in batch]
            for row, logprobs in zip(chosen, self._logprobs(chosen), strict=True):
                outputs[row.at] = self._output(row, logprobs)
        return [outputs[at] for at in range(len(call.inputs))]

    def _prepare(self, at: int, given: ModelInput) -> _Row:
        if given.schema is not None:
            raise InvalidRequest(
                "a classifier answers with one of its labels, so it takes no schema and no other labels"
            )
        if len(given.messages) > 1:
            raise InvalidRequest("a classifier reads one text, so it takes no system text and no conversation")
        params = parse(given.params, ClassificationParams)
        text = text_messages(given)[0]["content"]
        tokens = encode_within(self._tokenizer, text, self._context, truncate=params.truncate)
        if not (tokens and text.strip()):
            raise InvalidRequest("the prompt is empty")
        return _Row(at, tokens, params.alternatives)

    def _logprobs(self, rows: list[_Row]) -> Any:
        """Return the log probabilities, shape (n_rows, n_labels)."""
        width = max(len(row.tokens) for row in rows)
        device = self._model.device
        padded = [row.tokens + [self._pad_token] * (width - len(row.tokens)) for row in rows]
        mask = [[1] * len(row.tokens) + [0] * (width - len(row.tokens)) for row in rows]
        with torch.inference_mode():
            output = self._model(
                input_ids=torch.tensor(padded, device=device), attention_mask=torch.tensor(mask, device=device)
            )
        return output.logits.float().log_softmax(-1).cpu()

    def _output(self, row: _Row, logprobs: Any) -> ModelOutput:
        labels = self._model.config.id2label
        best = int(logprobs.argmax())
        details = None
        if row.top_logprobs is not None:
            details = {
                "content": [
                    entry_of(scored(logprobs, best, row.top_logprobs), lambda label_index: str(labels[label_index]))
                ]
            }
        return ModelOutput(str(labels[best]), "stop", len(row.tokens), 1, logprobs=details)
