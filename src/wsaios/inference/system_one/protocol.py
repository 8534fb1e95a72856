"""Translate a row into a choice question of the System One protocol, and read its answer.

Source: the OpenAPI description in typesafe-sdk.
"""

import json
from math import log
from typing import Annotated, Any, Final

import msgspec
from msgspec.structs import replace

from wsaios.definitions.labels import LABEL_KEY, label_instruction, labels_in
from wsaios.definitions.model_inputs import starts_with_system
from wsaios.inference.openai.answers import piece_of
from wsaios.kernel.ports.model import ModelInput, ModelOutput, UnusableAnswer

PATH: Final = "/systemone"
MAX_LABELS: Final = 255
_INSTRUCTIONS: Final = "Choose the label that fits best."
"""For a row without a system text."""
_IMPOSSIBLE: Final = -9999.0
"""The log probability that OpenAI's format has for a probability of 0."""


class _Choice(msgspec.Struct):
    """The protocol's ``confidence`` is left out, because servers compute it in different ways."""

    choice: str
    probabilities: dict[str, Annotated[float, msgspec.Meta(ge=0)]]


def request_of(given: ModelInput) -> dict[str, Any]:
    """Return the body, without its model, for an input that has passed `check_decision_input`."""
    labels = labels_in(given.schema) or {}
    turns = [{"role": message["role"], "content": ModelInput([message]).text} for message in given.messages]
    # The question lists the labels, so the text that lists them for a chat model would only be paid for.
    turns[-1]["content"] = turns[-1]["content"].removesuffix(label_instruction(labels)).removesuffix("\n\n")
    instructions = turns.pop(0)["content"] if starts_with_system(turns) else ""
    if len(turns) > 1 and not turns[-1]["content"]:
        turns.pop()
    criteria = {label: description or None for label, description in labels.items()}
    question = {"type": "choice", "instructions": instructions or _INSTRUCTIONS, "criteria": criteria}
    return {"state": turns[0]["content"] if len(turns) == 1 else turns, "questions": {LABEL_KEY: question}}


def shown_request(given: ModelInput) -> dict[str, Any]:
    """Return the parts of the request as the `messages` of a dry run, each under its name in the protocol."""
    body = request_of(given)
    question = body["questions"][LABEL_KEY]
    parts = {"instructions": question["instructions"], "state": body["state"], "criteria": question["criteria"]}
    texts = (part if isinstance(part, str) else json.dumps(part, ensure_ascii=False) for part in parts.values())
    return {
        "messages": [{"role": name, "content": text} for name, text in zip(parts, texts, strict=True)],
        "params": {},
    }


def output_of(document: dict[str, Any], given: ModelInput) -> ModelOutput:
    """Return the chosen label, with its probability as the logprobs of a single token.

    Raises:
        UnusableAnswer: the response does not choose one of the labels.
    """
    # A chat response has `model` and `usage` in the same places.
    paid = replace(piece_of(document), finish_reason="stop")
    answers = document.get("answers")
    try:
        answer = msgspec.convert(answers.get(LABEL_KEY) if isinstance(answers, dict) else None, _Choice)
    except msgspec.ValidationError as error:
        raise UnusableAnswer(f"the response has no choice in the System One format: {error}", paid) from None
    if answer.choice not in (labels_in(given.schema) or {}) or answer.choice not in answer.probabilities:
        raise UnusableAnswer("the model's choice is none of the labels, or has no probability", paid)
    likeliest = sorted(answer.probabilities.items(), key=lambda pair: -pair[1])[: given.params.get("top_logprobs") or 0]
    token = _token(answer.choice, answer.probabilities[answer.choice])
    logprobs = {"content": [token | {"top_logprobs": [_token(*pair) for pair in likeliest]}]}
    return replace(paid, value=answer.choice, logprobs=logprobs)


def _token(label: str, probability: float) -> dict[str, Any]:
    return {"token": label, "logprob": log(min(probability, 1)) if probability else _IMPOSSIBLE}
