"""Work out, without a server, how the rows of a batch would be sent and what the provider's prompt cache would hold."""

from typing import Any

from wsaios.config.models import OPENAI
from wsaios.definitions.model_inputs import estimate_text_tokens
from wsaios.inference.formats.model_rules import UNKNOWN, apply_rules, rules_of
from wsaios.inference.formats.requests import CHAT, plain_request
from wsaios.inference.formats.response_format import response_formats
from wsaios.inference.openai.breakpoints import is_plain, is_short, places_of, with_breakpoints
from wsaios.inference.shared_starts import SharedStarts
from wsaios.kernel.ports.model import ModelInput


class SentRequests:
    """Follows the requests of a batch in their order, with either `as_sent` or `cache_use`.

    `chat_model` is as in `ModelSpec`. If it is empty, each request stays as it is, and nothing is cached.
    """

    def __init__(self, chat_model: str) -> None:
        self._backend, _, name = chat_model.partition(":")
        self._rules = rules_of(name) if self._backend == OPENAI else UNKNOWN
        self._starts = SharedStarts(expects_system=self._backend != OPENAI)
        self._written: set[int] = set()

    def as_sent(self, given: ModelInput) -> dict[str, Any]:
        """Return the `messages` and `params` of the next request, in the OpenAI chat format."""
        if not self._is_chat(given):
            return {"messages": given.messages, "params": given.params}
        body = plain_request(given, "chat")[1]
        if given.schema is not None and "response_format" not in body:
            body |= response_formats(given.schema, given.params)[0]
        body = apply_rules(body, self._rules)
        if self._rules.breakpoints and given.request is None:
            body = with_breakpoints(body, self._starts, self._rules)[0]
        return {"messages": body.pop("messages"), "params": body}

    def cache_use(self, given: ModelInput) -> tuple[int, int]:
        """Estimate the tokens that the next request reads from the cache, and those that it pays to write there."""
        if not self._is_chat(given) or given.params.get("cache_control") is False:
            return 0, 0
        body = plain_request(given, "chat")[1]
        places = [] if is_short(body) else places_of(body["messages"])
        if not all(is_plain(parts[at]) for _, parts, at in places):
            return 0, 0
        if not (markers := self._starts.markers(None, places, may_divide=True)):
            return 0, 0
        end = markers[-1]
        shared = next(count for count, place in enumerate(places, 1) if place is end.place)
        *texts, last = (str(parts[at].get("text", "")) for _, parts, at in places[:shared])
        tokens = estimate_text_tokens("".join(texts) + last[: end.chars])
        # Whole requests get no breakpoints, so only their system text is found.
        is_unmarked = self._rules.breakpoints and given.request is not None and end.place[0] == "user"
        if tokens < self._rules.cache_tokens or is_unmarked:
            return 0, 0
        if (self._rules.breakpoints or self._backend != OPENAI) and end.prefix not in self._written:
            self._written.add(end.prefix)
            return 0, tokens
        return tokens, 0

    def _is_chat(self, given: ModelInput) -> bool:
        return bool(self._backend) and (given.request is None or given.request.url == CHAT)
