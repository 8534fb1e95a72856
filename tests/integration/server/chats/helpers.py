"""Shorthands for the tests of chats over REST."""

from base64 import b64decode, b64encode
from urllib.parse import quote

from tests.integration.server.service.helpers import events, finished, ok
from tests.polling import until

APP = ("--app", "tests.integration.server.chats.app:scheduler")
PIXEL = b64decode("iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==")
PDF = b"%PDF-1.4\n%%EOF\n"


def path_of(chat):
    return f"/chats/{quote(chat, safe='')}"


def post(http, chat, text, files=(), headers=None, **fields):
    encoded = [{"name": name, "content": b64encode(content).decode()} for name, content in files]
    body = {"handler": "support", "text": text, "files": encoded, **fields}
    return http.post(f"{path_of(chat)}/messages", json=body, headers=headers)


def send(http, chat, text, files=(), **fields):
    """Send a message, and return the id of its turn."""
    return ok(post(http, chat, text, files, **fields), 201)["id"]


def ask(http, chat, text, files=(), **fields):
    """Send a message, and return its turn's task once that has ended."""
    return finished(http, f"/tasks/{send(http, chat, text, files, **fields)}")


def turns(http, chat, **params):
    return ok(http.get(f"{path_of(chat)}/turns", params=params))["items"]


def first_text(http, task):
    with http.stream("GET", f"/tasks/{task}/stream") as response:
        return next(events(response))[1]["text"]


def approval_of(http, task):
    return until(lambda: ok(http.get("/waits", params={"task": task}))["items"])[0]


def refund_with_edit(http, chat, text="refund"):
    """Complete a turn in which the approver changes the amount from 400 to 40."""
    task = send(http, chat, text)
    answer = {"approved": True, "arguments": {"amount": 40}}
    ok(http.post(f"/tasks/{task}/signal", json={"event": approval_of(http, task)["event"], "data": answer}))
    return finished(http, f"/tasks/{task}")
