"""Notice that a server has silently cut a prompt to its context length, as Ollama does."""

import re
from typing import Final

from msgspec.structs import replace

from wsaios.inference.openai.failover import Warn
from wsaios.kernel.ports.model import ModelInput, ModelOutput

_SMALLEST_CONTEXT: Final = 128
_CONTEXT_STEP: Final = 512
_CONTEXT_SLACK: Final = 8
_SPARSE_CHARS_PER_TOKEN: Final = 6
_IDEOGRAPHS_PER_TOKEN: Final = 3
_IDEOGRAPHS: Final = re.compile("[\u3040-\u30ff\u4e00-\u9fff]")


class CutPrompts:
    """Warns about the first cut prompt of a model, and again at the 10th, the 100th and so on."""

    def __init__(self, model: str, warn: Warn) -> None:
        self._model = model
        self._warn = warn
        self._found = 0
        self._next_warning = 1

    def check(self, given: ModelInput, output: ModelOutput) -> ModelOutput:
        """Return the output, with a mark if the input tokens that the server reports are too few for the prompt."""
        tokens = output.input_tokens or 0
        if tokens < _SMALLEST_CONTEXT or output.estimated or not _was_cut(text := given.text, tokens):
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


def _was_cut(text: str, tokens: int) -> bool:
    """Return whether no usual tokenizer needs so few tokens. A count at a round context length needs less evidence."""
    if tokens >= len(text):
        return False
    if tokens < max(len(text.split()), len(_IDEOGRAPHS.findall(text)) / _IDEOGRAPHS_PER_TOKEN):
        return True
    is_round = (tokens + _CONTEXT_SLACK) % _CONTEXT_STEP <= 2 * _CONTEXT_SLACK
    return is_round and tokens < len(" ".join(text.split()).encode("ascii", "ignore")) / _SPARSE_CHARS_PER_TOKEN
