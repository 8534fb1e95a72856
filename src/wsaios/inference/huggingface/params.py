"""The OpenAI request parameters that local models accept.

Sampling defaults come from the model's ``generation_config.json``, and without any the likeliest token is taken. A
`seed` makes sampling repeatable, but rounding still depends on which rows run together. Log probabilities are those
before sampling, and `response_format` is only added to the prompt. With `truncate`, a classifier or an encoder-decoder
model reads only the start of a prompt that is too long. With `dimensions`, an embedding model keeps that many numbers
of each vector, and rescales it.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Literal

import msgspec

from wsaios.inference.errors import InvalidRequest
from wsaios.inference.formats.neutral_params import effective_params

_Count = Annotated[int, msgspec.Meta(ge=1)]
_Penalty = Annotated[float, msgspec.Meta(ge=-2, le=2)]
_Stop = Annotated[str, msgspec.Meta(min_length=1)]
_Alternatives = Annotated[int, msgspec.Meta(ge=0, le=20)]


class ResponseFormat(msgspec.Struct, frozen=True):
    """The format that the answer should have."""

    type: Literal["text", "json_object", "json_schema"]
    json_schema: dict[str, Any] = {}


class _TextParams(msgspec.Struct, frozen=True):
    max_tokens: _Count | None = None
    max_completion_tokens: _Count | None = None
    seed: int | None = None
    logprobs: bool | _Alternatives | None = None
    top_logprobs: _Alternatives = 0
    truncate: bool = False

    def __post_init__(self) -> None:
        if self.top_logprobs and self.logprobs is None:
            raise ValueError("top_logprobs needs logprobs=true")

    @property
    def alternatives(self) -> int | None:
        """How many of the likeliest tokens to report with each generated one; None if no logprobs are wanted."""
        return self.top_logprobs if self.logprobs is True else self.logprobs


class ClassificationParams(_TextParams, frozen=True):
    """The parameters of one label. It is the likeliest and counts as one token, so any limit and any seed are met."""

    temperature: Annotated[float, msgspec.Meta(ge=0, le=0)] = 0.0
    top_p: Annotated[float, msgspec.Meta(ge=0, le=1)] = 1.0


class GenerationParams(_TextParams, frozen=True):
    """The parameters of one text. None selects the model's own default."""

    temperature: Annotated[float, msgspec.Meta(ge=0)] | None = None
    top_p: Annotated[float, msgspec.Meta(ge=0, le=1)] | None = None
    top_k: Annotated[int, msgspec.Meta(ge=0)] | None = None
    frequency_penalty: _Penalty = 0.0
    presence_penalty: _Penalty = 0.0
    stop: _Stop | list[_Stop] = []
    response_format: ResponseFormat | None = None
    chat_template_kwargs: dict[str, Any] = {}


class EmbeddingParams(msgspec.Struct, frozen=True):
    """The parameters of one vector."""

    dimensions: _Count | None = None


def parse[P: (GenerationParams, ClassificationParams, EmbeddingParams)](params: Mapping[str, Any], kind: type[P]) -> P:
    """Validate a request's parameters, and ignore those that ask for nothing. Raises `InvalidRequest`."""
    given = effective_params(params)
    if unknown := given.keys() - kind.__struct_fields__:
        known = ", ".join(kind.__struct_fields__)
        raise InvalidRequest(f"this local model has no parameter {min(unknown)!r}; it takes {known}")
    try:
        return msgspec.convert(given, kind)
    except msgspec.ValidationError as error:
        raise InvalidRequest(f"invalid parameter: {str(error).replace('$.', '')}") from None
