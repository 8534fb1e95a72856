"""Script a `ModelService` as a cheap model ``small`` and an expensive model ``big``. A prompt ends with a number."""

import json
import re
from collections import Counter

from tests.acceptance.model_service import ModelService, Reply, Request, chat

PRICES = {"big": {"input": 1000, "output": 1000}, "small": {"input": 100, "output": 100}}
COSTS = {"big": 0.009, "small": 0.0009}
"""What one answer of each model costs."""


def number_in(request: Request) -> int:
    return int(re.findall(r"\d+", request.body["messages"][-1]["content"])[-1])


def is_hard(number: int) -> bool:
    """Return whether the cheap model is wrong about this row. It is then also unsure."""
    return number % 8 == 0


def answer(request: Request) -> Reply:
    """Answer ``even`` or ``odd``. The cheap model writes that in capitals, unless there is a schema."""
    number, is_cheap = number_in(request), request.body["model"] in {"small", "unpriced"}
    text = "wrong" if is_cheap and is_hard(number) else ("even", "odd")[number % 2]
    if "response_format" in request.body:
        text = json.dumps({"label": text}, indent=2 if is_cheap else None)
    elif is_cheap:
        text = f" {text.upper()}\n"
    return with_logprobs(request, chat(text), -2.0 if is_hard(number) else -(number % 97) / 1000)


def with_logprobs(request: Request, reply: Reply, logprob: float) -> Reply:
    if request.body.get("logprobs"):
        reply.body["choices"][0]["logprobs"] = {"content": [{"token": "x", "logprob": logprob}]}
    return reply


def asked(service: ModelService, model: str) -> Counter[int]:
    """Return how often a model was asked for each row."""
    return Counter(number_in(each) for each in service.requests if each.body["model"] == model)
