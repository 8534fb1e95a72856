"""Extract outputs from the responses of the chat, completions and embeddings APIs."""

from collections.abc import Sequence
from itertools import accumulate, pairwise
from typing import Any, TypeVar

import msgspec

from wsaios.kernel.ports.model import ModelOutput, UnusableAnswer

T = TypeVar("T")


class _Usage(msgspec.Struct):
    prompt_tokens: int | None = None
    completion_tokens: int | None = None


class _Message(msgspec.Struct):
    content: str | list[dict[str, Any]] | None = None
    refusal: str | None = None


class _Choice(msgspec.Struct):
    message: _Message | None = None
    delta: _Message | None = None
    text: str | None = None
    finish_reason: str | None = None


class _Completion(msgspec.Struct):
    choices: list[_Choice] | None = None
    usage: _Usage | None = None


class _Vector(msgspec.Struct):
    embedding: list[float]
    index: int | None = None


class _Embeddings(msgspec.Struct):
    data: list[_Vector]
    usage: _Usage | None = None


def piece_of(document: object) -> ModelOutput:
    """Return the output in a response or in one event of a stream. Its value is None if there is no text.

    Raises:
        UnusableAnswer: the response has another format, or the model refused to answer.
    """
    completion = _convert(document, _Completion)
    choice, usage = (completion.choices or [_Choice()])[0], completion.usage or _Usage()
    message = choice.message or choice.delta or _Message(choice.text)
    text = message.content
    if isinstance(text, list):
        text = "".join(str(part.get("text", "")) for part in text if part.get("type") == "text")
    output = ModelOutput(text, choice.finish_reason, usage.prompt_tokens, usage.completion_tokens)
    if message.refusal:
        raise UnusableAnswer(f"the model refused to answer: {message.refusal}", output)
    return output


def whole_response(document: dict[str, Any]) -> ModelOutput:
    """Return an output whose value is the response itself, even if it holds a refusal or only tool calls.

    Raises:
        UnusableAnswer: the response has another format.
    """
    output = summary_of(document)
    if not (document.get("choices") or document.get("data")):
        raise UnusableAnswer("the response is not in the OpenAI format: it has neither choices nor data")
    return output


def summary_of(document: dict[str, Any]) -> ModelOutput:
    """Return a response or a chunk as an output, with its finish reason and token counts. Raises `UnusableAnswer`."""
    completion = _convert(document, _Completion)
    reasons, usage = [each.finish_reason for each in completion.choices or ()], completion.usage or _Usage()
    reason = "length" if "length" in reasons else next(iter(reasons), None)
    return ModelOutput(document, reason, usage.prompt_tokens, usage.completion_tokens)


def check_answer(output: ModelOutput, *, has_text: bool) -> None:
    """Raise `UnusableAnswer` if a complete answer was filtered or has no text. GLM calls its filter ``sensitive``."""
    finish_reason = output.finish_reason
    if finish_reason in {"content_filter", "sensitive"}:
        raise UnusableAnswer(
            f"the provider's content filter stopped the answer (finish reason: {finish_reason})", output
        )
    if not has_text:
        hint = "; raise the token limit" if finish_reason == "length" else ""
        raise UnusableAnswer(f"the answer contains no text (finish reason: {finish_reason or 'none'}){hint}", output)


def vectors_of(document: object, texts: Sequence[str]) -> list[ModelOutput]:
    """Return one output per text. The API counts tokens per request, so they are divided by the texts' lengths.

    Raises:
        UnusableAnswer: the response has another format, or not exactly one vector per text.
    """
    response = _convert(document, _Embeddings)
    total = (response.usage or _Usage()).prompt_tokens
    vectors = {at if each.index is None else each.index: each.embedding for at, each in enumerate(response.data)}
    if len(response.data) != len(texts) or vectors.keys() != set(range(len(texts))):
        paid = None if total is None else ModelOutput(None, None, total)
        raise UnusableAnswer(f"the response does not have one vector for each of the {len(texts)} texts", paid)
    ends = list(accumulate((len(text) + 1 for text in texts), initial=0))
    return [
        ModelOutput(vectors[at], None, None if total is None else total * end // ends[-1] - total * start // ends[-1])
        for at, (start, end) in enumerate(pairwise(ends))
    ]


def _convert(document: object, kind: type[T]) -> T:
    try:
        return msgspec.convert(document, kind)
    except msgspec.ValidationError as error:
        raise UnusableAnswer(f"the response is not in the OpenAI format: {error}") from None
