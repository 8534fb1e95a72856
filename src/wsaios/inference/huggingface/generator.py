"""Generate texts with a causal language model, inside a worker process."""

import json
from typing import Any, Final, NamedTuple

import torch
from transformers import AutoModelForCausalLM, AutoTokenizer, LogitsProcessorList, StoppingCriteriaList

from wsaios.inference.batching import padded_batches
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.huggingface.answer import Answer
from wsaios.inference.huggingface.device import default_dtype, max_padding, set_up, size_mib
from wsaios.inference.huggingface.params import GenerationParams, ResponseFormat, parse
from wsaios.inference.huggingface.prefix import shared_prefix
from wsaios.inference.huggingface.sampler import Sampler
from wsaios.inference.worker.child import Call
from wsaios.kernel.ports.model import ModelInput, ModelOutput

MAX_TOKENS: Final = 512
"""The default limit on an answer. Without one, a row that never ends would hold its whole batch."""
_PASSES: Final = 8
"""A batch takes one pass per generated token, so splitting it is worth it only for several times as much padding."""
_SHARED_OPTIONS: Final = ("revision", "cache_dir", "trust_remote_code")


class _Row(NamedTuple):
    at: int
    prompt: list[int]
    answer: Answer
    sampler: Sampler


class Generator:
    """Implements `Runner`. With `chat`, it applies the model's chat template, if there is one."""

    def __init__(
        self,
        *,
        source: str,
        device: str | None,
        index: int,
        pool_size: int,
        batch_tokens: int,
        options: dict[str, Any],
        chat: bool,
    ) -> None:
        device = set_up(device, index, pool_size)
        shared: dict[str, Any] = {key: options[key] for key in _SHARED_OPTIONS if key in options}
        # Left unset, transformers asks on the terminal whether to run a model's own code.
        shared.setdefault("trust_remote_code", False)
        loading = {"dtype": default_dtype(device), "device_map": device, **shared, **options}
        self._model = AutoModelForCausalLM.from_pretrained(source, **loading)
        self._tokenizer = AutoTokenizer.from_pretrained(source, **shared)
        self.memory_mib = size_mib(self._model)
        self._chat = chat and self._tokenizer.chat_template is not None
        self._batch_tokens = batch_tokens
        self._max_padding = _PASSES * max_padding(device)
        self._context = getattr(self._model.config.get_text_config(), "max_position_embeddings", None)
        ends = self._model.generation_config.eos_token_id
        self._end_tokens = {*(ends if isinstance(ends, list) else [ends]), self._tokenizer.eos_token_id} - {None}
        self._pad_token = self._tokenizer.pad_token_id or min(self._end_tokens, default=0)

    def run(self, call: Call) -> list[ModelOutput | Exception]:
        """Generate the texts in batches of similar length."""
        prepared = [self._prepare(at, each) for at, each in enumerate(call.inputs)]
        rows = [each for each in prepared if isinstance(each, _Row)]
        lengths, added = [len(row.prompt) for row in rows], [row.answer.max_tokens for row in rows]
        for batch in padded_batches(lengths, self._batch_tokens, self._max_padding, added, self._context):
            if not call.cancelled():
                self._generate([rows[index] for index in batch], call)
        return [each.answer.output(len(each.prompt)) if isinstance(each, _Row) else each for each in prepared]

    def _prepare(self, at: int, given: ModelInput) -> _Row | InvalidRequest:
        try:
            params = parse(given.params, GenerationParams)
            prompt = self._encode(given, params)
        except InvalidRequest as error:
            return error
        except Exception as error:  # noqa: BLE001  # a chat template can raise anything
            return InvalidRequest(f"the model cannot read these messages: {type(error).__name__}: {error}")
        limit = params.max_completion_tokens or params.max_tokens or MAX_TOKENS
        if not prompt:
            return InvalidRequest("the prompt is empty")
        if self._context is not None:
            if len(prompt) >= self._context:
                return InvalidRequest(
                    f"the prompt has {len(prompt)} tokens, but the model's maximum context length is {self._context}"
                )
            limit = min(limit, self._context - len(prompt))
        stops = [params.stop] if isinstance(params.stop, str) else params.stop
        answer = Answer(self._decode, self._end_tokens, stops, limit)
        return _Row(at, prompt, answer, Sampler(params, self._model.generation_config))

    def _encode(self, given: ModelInput, params: GenerationParams) -> list[int]:
        messages = [{**message, "content": _text_of(message)} for message in given.messages]
        messages[-1]["content"] += _instruction(params.response_format)
        if not self._chat:
            return list(self._tokenizer(ModelInput(messages).text)["input_ids"])
        text = self._tokenizer.apply_chat_template(
            messages, **{"add_generation_prompt": True, **params.chat_template_kwargs, "tokenize": False}
        )
        return list(self._tokenizer(text, add_special_tokens=False)["input_ids"])

    def _decode(self, tokens: list[int]) -> str:
        return str(self._tokenizer.decode(tokens, skip_special_tokens=True, clean_up_tokenization_spaces=False))

    def _generate(self, rows: list[_Row], call: Call) -> None:
        def sample(_: Any, scores: Any) -> Any:
            for row, row_scores in zip(rows, scores, strict=True):
                if row.answer.finish_reason is None:
                    row.sampler.apply(row_scores, row.answer.tokens)
            return scores

        def ended(tokens: Any, _: Any, **__: Any) -> Any:
            for row, token in zip(rows, tokens[:, -1].tolist(), strict=True):
                row.answer.add(token)
                if call.method == "stream" and (piece := row.answer.take_piece()):
                    call.emit(row.at, piece)
                if row.at in call.dropped:
                    row.answer.finish_reason = "stop"
            done = [call.cancelled() or row.answer.finish_reason is not None for row in rows]
            return torch.tensor(done, device=tokens.device)

        width, device = max(len(row.prompt) for row in rows), self._model.device
        shared, cache = shared_prefix(self._model, [row.prompt for row in rows])
        padded, mask = [], []
        for row in rows:
            gap = width - len(row.prompt)
            padded.append(row.prompt[:shared] + [self._pad_token] * gap + row.prompt[shared:])
            mask.append([1] * shared + [0] * gap + [1] * (len(row.prompt) - shared))
        self._model.generate(
            input_ids=torch.tensor(padded, device=device),
            attention_mask=torch.tensor(mask, device=device),
            max_new_tokens=max(row.answer.max_tokens for row in rows),
            do_sample=False,
            num_beams=1,
            pad_token_id=self._pad_token,
            logits_processor=LogitsProcessorList([sample]),
            stopping_criteria=StoppingCriteriaList([ended]),
            **({} if cache is None else {"cache": cache}),
        )


def _text_of(message: dict[str, Any]) -> str:
    content = message.get("content")
    if isinstance(content, list) and any(isinstance(part, dict) and "text" not in part for part in content):
        raise InvalidRequest("a local model reads only text, but a message has another kind of content")
    return ModelInput([message]).text


def _instruction(wanted: ResponseFormat | None) -> str:
    """Return the text that asks for JSON. Decoding is not constrained, so the answer may still be something else."""
    if wanted is None or wanted.type == "text":
        return ""
    schema = wanted.json_schema.get("schema")
    shape = f" that matches this schema: {json.dumps(schema, ensure_ascii=False)}" if schema else "."
    return f"\n\nAnswer only with JSON{shape}"
