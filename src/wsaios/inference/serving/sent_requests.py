"""Work out, without a server, how the rows of a batch would be sent and what the provider's prompt cache would hold."""

from typing import Any, NamedTuple

from wsaios.config.models import OPENAI
from wsaios.inference.formats.model_rules import UNKNOWN, apply_rules, rules_of
from wsaios.inference.formats.requests import CHAT, plain_request
from wsaios.inference.formats.response_format import response_formats
from wsaios.inference.openai.breakpoints import is_plain, is_short, places_of, with_breakpoints
from wsaios.inference.shared_starts import SharedStarts
from wsaios.kernel.ports.model import ModelInput
from wsaios.scheduler.planning.model_inputs import estimate_text_tokens


class SentRequest(NamedTuple):
    """A request in the OpenAI chat format, and the estimated tokens that it reads from the cache and writes to it."""

    messages: list[dict[str, Any]]
    params: dict[str, Any]
    cached_tokens: int = 0
    cache_write_tokens: int = 0


class SentRequests:
    """Follows the requests of one batch in their order.

    Args:
        chat_model: As in `ModelSpec`. If it is empty, each request stays as it is.
    """

    def __init__(self, chat_model: str) -> None:
        self._backend, _, name = chat_model.partition(":")
        self._rules = rules_of(name) if self._backend == OPENAI else UNKNOWN
        self._is_marked = self._rules.breakpoints or self._backend != OPENAI
        self._marked = SharedStarts(expects_system=False)
        self._starts = SharedStarts(expects_system=self._backend != OPENAI)
        self._written: set[int] = set()

    def next(self, given: ModelInput) -> SentRequest:
        """Return the next request as it would be sent."""
        if not self._backend or (given.request is not None and given.request.url != CHAT):
            return SentRequest(given.messages, given.params)
        body = plain_request(given, "chat")[1]
        if given.schema is not None and "response_format" not in body:
            body |= response_formats(given.schema, given.params)[0]
        cached, written = self._cache_use(body)
        body = apply_rules(body, self._rules)
        if self._rules.breakpoints and given.request is None:
            body = with_breakpoints(body, self._marked)[0]
        return SentRequest(body.pop("messages"), body, cached, written)

    def _cache_use(self, body: dict[str, Any]) -> tuple[int, int]:
        places = [] if is_short(body) else places_of(body["messages"])
        if not places or not all(is_plain(parts[at]) for _, parts, at in places) or body.get("cache_control") is False:
            return 0, 0
        markers = self._starts.markers(None, places, may_divide=True)
        if not markers:
            return 0, 0
        tokens, (_, last_parts, last_at) = 0, markers[-1].place
        for _, parts, at in places:
            is_last = parts is last_parts and at == last_at
            tokens += estimate_text_tokens(str(parts[at].get("text", ""))[: markers[-1].chars if is_last else None])
            if is_last:
                break
        if tokens < self._rules.cache_tokens:
            return 0, 0
        if self._is_marked and markers[-1].prefix not in self._written:
            self._written.add(markers[-1].prefix)
            return 0, tokens
        return tokens, 0
