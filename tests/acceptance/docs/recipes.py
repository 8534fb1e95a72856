"""The models of docs/how-to/measure-accuracy.md. One example is a duplicate, and one fails its check."""

import json

from tests.acceptance.model_service import chat

QUESTIONS = {
    "an angry customer asks about refunds": "Where is my money?",
    "a first-time buyer asks about refunds": "Can I send it back?",
    "an angry customer asks about delivery": "Where is my parcel?",
    "a first-time buyer asks about delivery": "where is my parcel?",
}


def judge_or_write(request):
    """Return a verdict or a part of an example, or None for any other request."""
    body = str(request.body)
    if "Score this answer from our support team" in body:
        return chat(json.dumps({"reason": "By the rubric.", "score": 1 if "trains" in body else 3}))
    if "Is this reply helpful?" in body:
        return chat("No." if "money" in body else "Yes.")
    if "Reply as a support agent" in body:
        return chat("We will look into it today.")
    return next((chat(question) for seed, question in QUESTIONS.items() if seed in body), None)
