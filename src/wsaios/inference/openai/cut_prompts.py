"""Notice that a server has silently cut a prompt to its context length, as Ollama does."""

import re
from typing import Final

from msgspec.structs import replace

from wsaios.config.sections.models import EndpointConfig
from wsaios.inference.endpoints.failover import Warn
from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.batches.prompt_counts import is_round_context
from wsaios.kernel.ports.model import ModelInput, ModelOutput

_SMALLEST_CONTEXT: Final = 128
_LARGEST_CONTEXT: Final = 10**9
_SPARSE_CHARS_PER_TOKEN: Final = 6
_IDEOGRAPHS_PER_TOKEN: Final = 3
_IDEOGRAPHS: Final = re.compile("[\u3040-\u30ff\u4e00-\u9fff]")
_REFUSES_LONG_PROMPTS: Final = re.compile(r"https://(api\.(openai|anthropic)\.com|[\w-]+\.openai\.azure\.com)/")


def may_cut(endpoint: EndpointConfig) -> bool:
    """Return False for a provider that is known to refuse a prompt that is too long."""
    return _REFUSES_LONG_PROMPTS.match(endpoint.base_url) is None


class CutPrompts:
    """Warns about the first cut prompt of a model, and again at the 10th, the 100th and so on."""

    def __init__(self, model: str, warn: Warn, *, compares: bool = True) -> None:
        self._compares = compares
        self._model = model
        self._warn = warn
        self._found = 0
        self._next_warning = 1

    def check(self, given: ModelInput, output: ModelOutput) -> ModelOutput:
        """Return the output, with a mark if the input tokens that the server reports are too few for the prompt.

        With `compares`, its origin gets the prompt's size, by which a batch can find the other cut prompts.
        """
        tokens = output.input_tokens or 0
        if not _SMALLEST_CONTEXT <= tokens <= _LARGEST_CONTEXT or output.estimated:
            return output
        text = given.text
        words = text.split()
        if self._compares:
            # Unlike characters, bytes without repeated spaces take similar numbers of tokens in all languages.
            size_bytes = len(" ".join(words).encode(errors="replace"))
            origin = replace(output.origin or Origin(), prompt_tokens=tokens, prompt_bytes=size_bytes)
            output = replace(output, origin=origin)
        if not _was_cut(text, words, tokens):
            return output
        self._found += 1
        if self._found == self._next_warning:
            self._next_warning *= 10
            self._warn(
                "the server seems to have truncated a prompt, so the model read only a part; raise its context length",
                model=self._model,
                prompt_characters=len(text),
                input_tokens=tokens,
                prompts_so_far=self._found,
            )
        return replace(output, prompt_cut=True)


def _was_cut(text: str, words: list[str], tokens: int) -> bool:
    """Return whether no usual tokenizer needs so few tokens. A count at a round context length needs less evidence."""
    if tokens >= len(text):
        return False
    if tokens < max(len(words), len(_IDEOGRAPHS.findall(text)) / _IDEOGRAPHS_PER_TOKEN):
        return True
    return (
        is_round_context(tokens) and tokens < len(" ".join(words).encode("ascii", "ignore")) / _SPARSE_CHARS_PER_TOKEN
    )
