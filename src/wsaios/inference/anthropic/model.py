"""A model behind Anthropic's Messages API."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from wsaios.config.convert import key_path
from wsaios.config.models import Api, ModelConfig
from wsaios.inference.anthropic.requests import messages_request, unsupported_params
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.openai.failover import CauseOf, Warn
from wsaios.inference.openai.model import OpenAiModel
from wsaios.inference.openai.responses import ResponsesApi
from wsaios.kernel.errors import InvalidInput

if TYPE_CHECKING:
    from wsaios.inference.openai.client import HttpClient


class AnthropicModel(OpenAiModel):
    """An `OpenAiModel` whose client translates. Failover, keys, health checks and the reading of answers are shared."""

    limits_answers = True

    def __init__(self, name: str, config: ModelConfig, warn: Warn, cause_of: CauseOf) -> None:
        super().__init__(name, config, warn, cause_of)
        self._responses = ResponsesApi(configured=False)
        self.check_params(key_path(key_path("models", name), "params"), config.params)

    @property
    def api(self) -> Api:
        """Always ``chat``."""
        return "chat"

    def unsupported_params(self) -> dict[str, Any]:
        """Return the parameters that the Messages API lacks."""
        return unsupported_params()

    def check_params(self, field: str, params: Mapping[str, Any]) -> None:
        """Raise `InvalidInput` for parameters with which every request would be refused."""
        try:
            messages_request({**params, "messages": [{"role": "user", "content": "Hello"}]})
        except InvalidRequest as error:
            raise InvalidInput(field, str(error)) from None

    def _new_client(self) -> "HttpClient":
        from wsaios.inference.anthropic.client import MessagesClient  # noqa: PLC0415  # aiohttp is slow to import

        return MessagesClient(self._timeout_s, self.on_allowance)
