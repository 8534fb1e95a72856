"""A provider whose answer follows from the request alone, and which bills every answer."""

import socket
import zlib
from threading import Condition
from typing import NamedTuple

from tests.acceptance.model_service import Reply, chat
from tests.acceptance.two_models import with_logprobs
from tests.servers.batch_apis import OpenAiBatchService

PRICES = {"big": 1000, "other": 600, "judge": 200, "small": 20, "next": 1000}
"""The price of a million tokens, which is also that of one token in millionths."""
CHEAP = "small"
CANDIDATE = "next"
"""The model on the second endpoint of ``big``."""


class Question(NamedTuple):
    """A request, apart from its token limit."""

    model: str
    prompt: str
    system: str | None = None
    temperature: float | None = None

    @property
    def tokens(self):
        """The length of the whole answer. Only a row can ask for a long one, and a second stage cannot."""
        return 10 if self.prompt.endswith(" long") else 2

    @property
    def is_hard(self):
        """Whether the cheap model is wrong about it, and unsure."""
        return zlib.crc32(self.prompt.encode()) % 8 == 0

    def is_cut_off(self, limit):
        return limit is not None and limit < self.tokens

    def answer(self, limit):
        """Return a text that no other request gets. The cheap model gives that of ``big``, in capitals."""
        if self.model == CHEAP:
            return ("wrong " * self.is_hard + self._replace(model="big").answer(limit)).upper()
        return f"a{zlib.crc32(repr(self).encode()):08x}" + (f" cut at {limit}" if self.is_cut_off(limit) else "")


class Purchase(NamedTuple):
    """One billed answer. `cost` is in millionths."""

    question: Question
    limit: int | None
    cost: int
    online: bool


def _asked(request):
    body = request.body
    texts = {each["role"]: each["content"] for each in body["messages"]}
    question = Question(body["model"], texts["user"], texts.get("system"), body.get("temperature"))
    return question, body.get("max_tokens") or body.get("max_completion_tokens")


def _usage(question, limit):
    return {
        "prompt_tokens": len(question.prompt) // 4,
        "completion_tokens": limit if question.is_cut_off(limit) else question.tokens,
    }


def _reply(request):
    question, limit = _asked(request)
    reply = chat(question.answer(limit), "length" if question.is_cut_off(limit) else "stop")
    reply = Reply(200, reply.body | {"usage": _usage(question, limit)})
    return with_logprobs(request, reply, -2.0 if question.is_hard else -0.01)


class BillingProvider(OpenAiBatchService):
    """Answers online, and through its batch API at half the price."""

    def __init__(self, *arguments):
        self.connections = set()
        self._closed = Condition()
        super().__init__(*arguments)

    def reset(self):
        super().reset()
        self.script = _reply

    def take_purchases(self):
        """Return what has been billed since the last call."""
        with self.lock:
            billed = [(each, True) for each in self.online] + [(each, False) for each in self.batched]
            self.online, self.batched = [], []
        purchases = []
        for request, online in billed:
            question, limit = _asked(request)
            cost = sum(_usage(question, limit).values()) * PRICES[question.model]
            purchases.append(Purchase(question, limit, cost if online else cost // 2, online))
        return purchases

    def finish_calls(self, but):
        """Wait until the calls of a killed client have been answered. `but` has the connections of other clients."""
        # Connections are accepted in order, so once this one has been served, all earlier ones are known.
        with socket.create_connection(self.server_address) as last:
            last.shutdown(socket.SHUT_WR)
            last.recv(1)
        with self._closed:
            self._closed.wait_for(lambda: self.connections <= but)

    def process_request(self, request, client_address):
        with self._closed:
            self.connections = self.connections | {request}
        super().process_request(request, client_address)

    def shutdown_request(self, request):
        super().shutdown_request(request)
        with self._closed:
            self.connections = self.connections - {request}
            self._closed.notify_all()
