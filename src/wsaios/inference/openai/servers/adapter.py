"""Give a model's chat requests the form that each of its servers takes, and learn from what a server refuses.

This is the last step before a request is sent, online or in a provider's batch. Digests and the cache never see it.
"""

import re
from collections.abc import Awaitable, Callable, Collection, Sequence
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from wsaios.config.addresses.provider_hosts import cloud_of
from wsaios.config.convert import key_path
from wsaios.config.sections.models import OPENAI, EndpointConfig, ModelConfig
from wsaios.engines.provider.classify import blames_input, cause_of
from wsaios.inference.endpoints.failover import Warn
from wsaios.inference.endpoints.server import AZURE_URL, Server, for_online_calls
from wsaios.inference.formats.model_rules import (
    EFFORT,
    UNKNOWN,
    Rules,
    apply_rules,
    needing_no_reasoning,
    rules_of,
    undated_name,
)
from wsaios.inference.formats.refusals import (
    BREAKPOINT,
    CACHE_OPTIONS,
    blames_attachment,
    is_unsupported,
    is_vague,
    refused_field,
    rules_after,
    way_out,
)
from wsaios.inference.formats.shutdowns import shutdown_of, shutdown_warning
from wsaios.inference.openai.errors import ApiError, Unsupported
from wsaios.inference.openai.servers.breakpoints import is_short, with_breakpoints
from wsaios.inference.shared_starts import Marker, SharedStarts, awaited_prefix
from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.engine import Cause
from wsaios.kernel.ports.model import ModelOutput

Body = dict[str, Any]
_SMALL_VALUES: Final = frozenset({EFFORT, "temperature", "n"})


class Prepared(NamedTuple):
    """A request as it is sent. `added` are the fields that the user did not give, and `prefix` is its marked start."""

    body: Body
    added: frozenset[str] = frozenset()
    prefix: int | None = None


class Adapter:
    """Prepares the requests to one server. Only chat requests are changed.

    Attributes:
        rules: Those of the model's family, as corrected by the server's refusals. Unless the family is declared, it is
            guessed from the name that the server is asked for, until an answer names a model that is known.
        is_translated: Whether the server has another API than OpenAI's, to which the client translates.
    """

    def __init__(self, config: ModelConfig, endpoint: EndpointConfig, say: Callable[[str], None]) -> None:
        self._model = config.family or endpoint.model or ""
        self.is_translated = config.backend != OPENAI
        self._defaults = config.params
        self._say = say
        self._starts = SharedStarts(expects_system=False)
        self._accepted: set[str] = set()
        self._has_family = config.family is not None
        self._answered_name = ""
        self._cloud = "Azure" if re.search(AZURE_URL, endpoint.base_url) else cloud_of(endpoint.base_url)
        self._shutdown = shutdown_warning(self._model, datetime.now(UTC).date(), self._cloud)
        self.rules = UNKNOWN if self.is_translated else rules_of(self._model)
        self._may_need_breakpoints = not self.is_translated and self.rules is UNKNOWN

    def warn_of_shutdown(self) -> None:
        """Tell the user, once, if the model has been shut down or soon will be."""
        if self._shutdown is not None:
            self._say(self._shutdown)

    def note_model(self, origin: Origin | None) -> None:
        """Follow the model that an answer names, since a deployment may be named after another."""
        if origin is None or self._has_family or origin.version == self._answered_name:
            return
        self._answered_name = name = origin.version
        if rules_of(name) is UNKNOWN and shutdown_of(name, self._cloud) is None:
            return
        if not self.is_translated and rules_of(name) is not rules_of(self._model):
            self.rules = rules_of(name)
            self._may_need_breakpoints = False
        is_other_shutdown = shutdown_of(name, self._cloud) != shutdown_of(self._model, self._cloud)
        if is_other_shutdown or undated_name(name) != undated_name(self._model):
            self._model = name
            self._shutdown = shutdown_warning(name, datetime.now(UTC).date(), self._cloud)

    def prepare(self, body: Body, rules: Rules, *, whole: bool = False) -> Prepared:
        """Return a request in the form that `rules` demand. The messages of a `whole` request stay as they are."""
        if rules is UNKNOWN or "messages" not in body:
            return Prepared(body)
        # The body of most rows has no parameter to which a rule could apply, and gets no marker.
        if len(body) == 1 and (not rules.breakpoints or is_short(body)):
            return Prepared(body)
        sent = apply_rules(body, rules)
        markers = list[Marker]()
        if rules.breakpoints and not whole:
            sent, markers = with_breakpoints(sent, self._starts, rules)
        added = _added(body, sent)
        return Prepared(sent, added | {BREAKPOINT} if markers else added, awaited_prefix(markers))

    def report(self, prepared: Prepared) -> None:
        """Tell the user, once, where a request does not do quite what its parameters say, or its model ends."""
        self.warn_of_shutdown()
        # The request may have been prepared under a guess that its answer has proved wrong.
        if EFFORT in prepared.added and (names := " and ".join(needing_no_reasoning(prepared.body, self.rules))):
            self._say(f"{self._model} is called with {EFFORT}=none, because it does not take {names} while it reasons")
        for name in self.rules.ignores:
            if name in prepared.body:
                self._say(f"{self._model} ignores the parameter {name}")

    async def send[T](self, send: Callable[[Body], Awaitable[T]], body: Body, *, whole: bool = False) -> T:
        """Return what `send` returns for the first form of a request that the server accepts. A refusal is not billed.

        A refusal may be about the row, so what it shows is kept only once another form has worked.

        Raises:
            Unsupported: the model lacks a parameter. A `whole` request has its own, so it raises the plain error.
        """
        rules = first = self.rules
        refusals: dict[Rules, tuple[ApiError, Body]] = {}
        while rules not in refusals:
            prepared = self.prepare(body, rules, whole=whole)
            try:
                if prepared.prefix is None:
                    result = await send(prepared.body)
                else:
                    async with self._starts.written(prepared.prefix):
                        result = await send(prepared.body)
            except ApiError as error:
                refusals[rules] = error, prepared.body
                rules = self._rules_after(error, rules, body, prepared.added)
                if repeated := next((old for old in refusals if _same_form(body, old, rules)), None):
                    refusals[rules] = refusals[repeated]
            else:
                # A correction of the first guess must not replace what another answer has shown meanwhile.
                if rules is not first and self.rules is first:
                    self.rules = rules
                    self._may_need_breakpoints &= rules.breakpoints == first.breakpoints
                if self._may_need_breakpoints and _was_written_unasked(body, result):
                    self.rules = self.rules._replace(breakpoints=True)
                self.note_model(result.origin if isinstance(result, ModelOutput) else None)
                self.accept(prepared.added)
                self.report(prepared)
                return result
        if cause_of(refusals[rules][0]) == Cause.ACCOUNT:
            # No answer may ever name the model, and its end may be the reason.
            self.warn_of_shutdown()
        # If no other form helped, a vague refusal was about the row, and those that followed were about our guesses.
        refusal, sent = next((attempt for attempt in refusals.values() if is_vague(attempt[0])), refusals[rules])
        raise refusal if whole else explained(refusal, rules, sent)

    def accept(self, added: Collection[str]) -> None:
        """Take note of an answered request, so that a vague refusal is no longer blamed on the fields that we added."""
        self._accepted.update(added)

    def learn(self, error: ApiError, asked: Body, added: Collection[str]) -> bool:
        """Take note of a refused line of a provider's batch. Return whether it would now be sent in another form.

        `asked` is the line's `outline_of`, and `added` is as in `Prepared`.
        """
        if not is_unsupported(error) and refused_field(error) != BREAKPOINT:
            return False
        self.rules = self._rules_after(error, self.rules, asked, frozenset(added))
        markers = {BREAKPOINT, CACHE_OPTIONS}.intersection(added) if self.rules.breakpoints else set()
        return _added(asked, apply_rules(asked, self.rules)) | markers != set(added)

    def _rules_after(self, error: ApiError, rules: Rules, asked: Body, added: frozenset[str]) -> Rules:
        if self.is_translated or "messages" not in asked:
            return rules
        untried = () if blames_input(error) or blames_attachment(error) else added - self._accepted
        given = [name for name in asked if asked[name] is not None]
        return rules_after(error, rules, given, untried, is_guess=not self._has_family)

    def with_fitting_defaults(self, body: Body) -> Body:
        """Return a client's own request, in which only the model's default parameters follow the rules."""
        ours = self._defaults_in(body)
        if not ours or "messages" not in body:
            return body
        effort = {EFFORT: body[EFFORT]} if EFFORT in body else {}
        return {name: body[name] for name in body if name not in ours} | apply_rules(ours | effort, self.rules)

    def with_fitting_effort(self, body: Body) -> Body:
        """Return a Responses request with reasoning turned off, if the model's default parameters need that."""
        reasoning = body.get("reasoning") or {}
        effort = apply_rules(self._defaults_in(body), self.rules).get(EFFORT)
        return body | {"reasoning": reasoning | {"effort": effort}} if effort and not reasoning.get("effort") else body

    def _defaults_in(self, body: Body) -> Body:
        return {name: value for name, value in self._defaults.items() if name in body and body[name] == value}


def explained(error: ApiError, rules: Rules, sent: Body) -> ApiError:
    """Return a refusal with what the user can do about it, if that is known."""
    if isinstance(error, Unsupported) or (advice := way_out(error, rules, sent)) is None:
        return error
    kind = Unsupported if is_unsupported(error) else ApiError
    return kind(f"{error}; {advice}", error.status_code, error.headers, error.body)


def outline_of(body: Body) -> Body:
    """Return a chat request without its texts, and without values to which no rule applies. Many rows have the same."""
    return {name: body[name] if name in _SMALL_VALUES else bool(body[name]) for name in body if body[name] is not None}


def _added(asked: Body, sent: Body) -> frozenset[str]:
    return frozenset(name for name in sent if asked.get(name) is None and sent[name] is not None)


def _was_written_unasked(body: Body, result: object) -> bool:
    """Return whether a request without a marker was billed for a cache write, as GPT-5.6 and later do."""
    return isinstance(result, ModelOutput) and result.cache_write_tokens > 0 and "cache_control" not in str(body)


def _same_form(body: Body, old: Rules, new: Rules) -> bool:
    return old.breakpoints == new.breakpoints and apply_rules(body, old) == apply_rules(body, new)


class Adapters:
    """The `Adapter` of each of a model's endpoints. Raises `InvalidInput` if its `family` is not known."""

    def __init__(self, name: str, config: ModelConfig, endpoints: Sequence[EndpointConfig], warn: Warn) -> None:
        if config.family is not None and rules_of(config.family) is UNKNOWN and "embed" not in config.family:
            kinds = "a GPT, Gemini, Claude or embedding model"
            reason = f"must be the name of {kinds}, such as gpt-6-luna, not {config.family!r:.80}"
            raise InvalidInput(key_path(key_path("models", name), "family"), reason)
        self._warn = warn
        self._said: set[str] = set()
        self.all = [Adapter(config, endpoint, self._say) for endpoint in endpoints]
        self._by_server = {
            (variant.base_url, variant.model): adapter
            for endpoint, adapter in zip(endpoints, self.all, strict=True)
            for variant in (endpoint, for_online_calls(endpoint))
        }

    def of(self, server: Server | EndpointConfig) -> Adapter:
        """Return the adapter of one of the model's endpoints."""
        return self._by_server[server.base_url, server.model]

    def _say(self, message: str) -> None:
        if message not in self._said:
            self._said.add(message)
            self._warn(message)
