"""The OpenAI request parameters that local models accept."""

from collections.abc import Mapping
from typing import Annotated, Any, Final, Literal, TypeVar

import msgspec

from wsaios.inference.errors import InvalidRequest

_Count = Annotated[int, msgspec.Meta(ge=1)]
_Penalty = Annotated[float, msgspec.Meta(ge=-2, le=2)]
_Stop = Annotated[str, msgspec.Meta(min_length=1)]
_WITHOUT_EFFECT: Final = ("n", "stream", "stream_options", "user", "store", "metadata", "encoding_format")


class ResponseFormat(msgspec.Struct, frozen=True):
    """The format that the answer should have."""

    type: Literal["text", "json_object", "json_schema"]
    json_schema: dict[str, Any] = {}


class GenerationParams(msgspec.Struct, frozen=True):
    """The parameters of one text. None selects the model's own default."""

    max_tokens: _Count | None = None
    max_completion_tokens: _Count | None = None
    temperature: Annotated[float, msgspec.Meta(ge=0)] | None = None
    top_p: Annotated[float, msgspec.Meta(ge=0, le=1)] | None = None
    top_k: Annotated[int, msgspec.Meta(ge=0)] | None = None
    frequency_penalty: _Penalty = 0.0
    presence_penalty: _Penalty = 0.0
    stop: _Stop | list[_Stop] = []
    seed: int | None = None
    response_format: ResponseFormat | None = None
    chat_template_kwargs: dict[str, Any] = {}


class EmbeddingParams(msgspec.Struct, frozen=True):
    """The parameters of one vector."""

    dimensions: _Count | None = None


P = TypeVar("P", GenerationParams, EmbeddingParams)


def parse(params: Mapping[str, Any], kind: type[P]) -> P:
    """Validate a request's parameters; a null counts as absent. Raises `InvalidRequest`."""
    given = {name: value for name, value in params.items() if value is not None and name not in _WITHOUT_EFFECT}
    if unknown := given.keys() - kind.__struct_fields__:
        known = ", ".join(kind.__struct_fields__)
        raise InvalidRequest(f"a local model has no parameter {min(unknown)!r}; it takes {known}")
    try:
        return msgspec.convert(given, kind)
    except msgspec.ValidationError as error:
        raise InvalidRequest(f"invalid parameter: {str(error).replace('$.', '')}") from None
