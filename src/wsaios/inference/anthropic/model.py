"""A model behind Anthropic's Messages API."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from wsaios.config.convert import key_path
from wsaios.config.sections.models import Api, ModelConfig
from wsaios.definitions.model_inputs import merge_params
from wsaios.inference.anthropic.parameters import thinks
from wsaios.inference.anthropic.requests import translate, unsupported_params
from wsaios.inference.anthropic.rules import rules_of
from wsaios.inference.backend import KeyFunction
from wsaios.inference.endpoints.failover import CauseOf, Warn
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.openai.model import OpenAiModel
from wsaios.inference.openai.responses import ResponsesApi
from wsaios.kernel.errors import InvalidInput

if TYPE_CHECKING:
    from wsaios.inference.openai.client import HttpClient

_HELLO: Final = [{"role": "user", "content": "Hello"}]


class AnthropicModel(OpenAiModel):
    """An `OpenAiModel` whose client translates. Failover, keys, health checks and the reading of answers are shared."""

    limits_answers = True
    needs_caller = True

    def __init__(
        self, name: str, config: ModelConfig, warn: Warn, cause_of: CauseOf, key_function: KeyFunction | None = None
    ) -> None:
        super().__init__(name, config, warn, cause_of, key_function)
        self._responses = ResponsesApi(warn, configured=False, for_claude=True)
        self._params = config.params
        self.check_params(key_path(key_path("models", name), "params"), config.params)

    @property
    def api(self) -> Api:
        """Always ``chat``."""
        return "chat"

    def reasons(self, params: Mapping[str, Any]) -> bool | None:
        """Return whether the model thinks about a request with these parameters; None if it is not Claude."""
        body = {**params, "messages": _HELLO}
        known = {name: rules for name in self.names if (rules := rules_of(name))}
        try:
            return any(thinks(translate(body, name).request, rules) for name, rules in known.items()) if known else None
        except InvalidRequest:
            return None

    def unsupported_params(self) -> dict[str, Any]:
        """Return the parameters that the Messages API or the model lacks."""
        return {name: neutral for model in self.names for name, neutral in unsupported_params(model).items()}

    def check_params(self, field: str, params: Mapping[str, Any]) -> None:
        """Raise `InvalidInput` for parameters with which every request would be refused."""
        body = merge_params(self._params, params) | {"messages": _HELLO}
        if "tools" not in body:
            body.pop("tool_choice", None)  # each row may bring its own tools
        try:
            for model in self.names:
                translate(body, model)
        except InvalidRequest as error:
            raise InvalidInput(field, str(error)) from None

    def _new_client(self) -> HttpClient:
        from wsaios.inference.anthropic.client import MessagesClient  # noqa: PLC0415  # aiohttp is slow to import

        return MessagesClient(self._timeout_s, self.on_allowance)
