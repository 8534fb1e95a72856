"""Work out, without a server, how the rows of a batch would be sent and what the provider's prompt cache would hold."""

from typing import Any, Final, NamedTuple

from wsaios.config.sections.models import OPENAI
from wsaios.definitions.model_inputs import estimate_text_tokens
from wsaios.inference.formats.model_rules import UNKNOWN, apply_rules, rules_of
from wsaios.inference.formats.requests import CHAT, plain_request
from wsaios.inference.formats.response_format import response_formats
from wsaios.inference.openai.servers.breakpoints import is_plain, is_short, places_of, with_breakpoints
from wsaios.inference.shared_starts import SharedStarts
from wsaios.kernel.ports.model import ModelInput


class CacheUse(NamedTuple):
    """The tokens that a request reads from the prompt cache, and those that it pays to write there."""

    read_tokens: int = 0
    written_tokens: int = 0


_UNCACHED: Final = CacheUse()


class _SharedStart(NamedTuple):
    """The start that a prompt shares with earlier ones. `last_role` is that of the message in which it ends."""

    digest: int
    tokens: int
    last_role: str


class SentRequests:
    """Follows the requests of a batch in their order, with either `as_sent` or `cache_use`.

    `chat_model` is as in `ModelSpec`. If it is empty, each request stays as it is, and nothing is cached.
    """

    def __init__(self, chat_model: str) -> None:
        self._backend, _, name = chat_model.partition(":")
        self._rules = rules_of(name) if self._backend == OPENAI else UNKNOWN
        self._starts = SharedStarts(expects_system=self._backend != OPENAI)
        self._cached_digests: set[int] = set()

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

    def cache_use(self, given: ModelInput) -> CacheUse:
        """Estimate how the next request uses the prompt cache."""
        may_be_cached = self._is_chat(given) and given.params.get("cache_control") is not False
        start = self._shared_start(plain_request(given, "chat")[1]) if may_be_cached else None
        if start is None or start.tokens < self._rules.cache_tokens:
            return _UNCACHED
        if self._rules.breakpoints and given.request is not None and start.last_role == "user":
            # Whole requests get no breakpoints, so only their system text is found.
            return _UNCACHED
        pays_for_writes = self._rules.breakpoints or self._backend != OPENAI
        if pays_for_writes and start.digest not in self._cached_digests:
            self._cached_digests.add(start.digest)
            return CacheUse(written_tokens=start.tokens)
        return CacheUse(read_tokens=start.tokens)

    def _shared_start(self, body: dict[str, Any]) -> _SharedStart | None:
        """Return a prompt's longest shared start. One that is short, or has the user's own cache markers, has none."""
        # A place locates one part of a message, and a marker says in which part a shared start ends.
        places = [] if is_short(body) else places_of(body["messages"])
        parts = [message_parts[index] for _, message_parts, index in places]
        if not all(map(is_plain, parts)):
            return None
        markers = self._starts.markers(None, places, may_divide=True)
        if not markers:
            return None
        end = markers[-1]
        last_role, _, _ = end.place
        shared_parts = next(count for count, place in enumerate(places, 1) if place is end.place)
        *whole_texts, last_text = (str(part.get("text", "")) for part in parts[:shared_parts])
        tokens = estimate_text_tokens("".join(whole_texts) + last_text[: end.chars])
        return _SharedStart(end.prefix, tokens, last_role)

    def _is_chat(self, given: ModelInput) -> bool:
        return bool(self._backend) and (given.request is None or given.request.url == CHAT)
