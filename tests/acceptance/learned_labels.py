"""Script a `ModelService` as a model ``big`` that labels numbered rows, and an embedding model ``vectors``."""

import json
import random
import re
from collections import Counter

from tests.acceptance.model_service import ModelService, Reply, Request, chat

LABELS = ["red", "green", "blue"]
PROMPT = "Which colour has this row? {text}"


def rows_of(count: int) -> list[dict[str, str]]:
    return [{"text": f"row {number}"} for number in range(count)]


def label_of(number: int) -> str:
    return LABELS[number % 3]


def vector_of(text: str) -> list[float]:
    """Return a vector that shows the row's label, with enough noise to hide it in about an eighth of the rows."""
    number = number_in(text)
    noise = random.Random(number)
    return [noise.gauss(axis == number % 3, 0.45) for axis in range(6)]


def number_in(text: str) -> int:
    return int(re.findall(r"row (\d+)", text)[-1])


def answer(request: Request, label=label_of) -> Reply:
    if "input" in request.body:
        data = [{"index": at, "embedding": vector_of(text)} for at, text in enumerate(request.body["input"])]
        return Reply(200, {"data": data, "usage": {"prompt_tokens": 3 * len(data)}})
    return chat(label(number_in(json.dumps(request.body["messages"]))))


def labelled(service: ModelService) -> Counter[int]:
    """Return how often ``big`` was asked for each row."""
    return Counter(number_in(json.dumps(each.body["messages"])) for each in service.requests if "messages" in each.body)


def embedded(service: ModelService) -> Counter[str]:
    """Return how often each text was embedded."""
    return Counter(text for each in service.requests for text in each.body.get("input", ()))
