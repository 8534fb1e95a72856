"""A model behind Anthropic's Messages API."""

from typing import TYPE_CHECKING

from wsaios.config.models import ModelConfig
from wsaios.inference.openai.failover import CauseOf, Warn
from wsaios.inference.openai.model import OpenAiModel
from wsaios.inference.openai.responses import ResponsesApi

if TYPE_CHECKING:
    from wsaios.inference.openai.client import HttpClient


class AnthropicModel(OpenAiModel):
    """An `OpenAiModel` whose client translates. Failover, keys, health checks and the reading of answers are shared."""

    def __init__(self, name: str, config: ModelConfig, warn: Warn, cause_of: CauseOf) -> None:
        super().__init__(name, config, warn, cause_of)
        self.api = "chat"
        self._responses = ResponsesApi(configured=False)

    def _new_client(self) -> "HttpClient":
        from wsaios.inference.anthropic.client import MessagesClient  # noqa: PLC0415  # aiohttp is slow to import

        return MessagesClient(self._timeout_s, self.on_allowance)
