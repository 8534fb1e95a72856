"""A decision model behind the System One protocol."""

from wsaios.config.convert import key_path
from wsaios.config.sections.models import Api, ModelConfig
from wsaios.definitions.decision_models import check_decision_params
from wsaios.inference.backend import KeyFunction
from wsaios.inference.endpoints.failover import CauseOf, Warn, answered_by
from wsaios.inference.endpoints.server import Server
from wsaios.inference.openai.model import OpenAiModel, delivered
from wsaios.inference.system_one.protocol import MAX_LABELS, PATH, output_of, request_of
from wsaios.kernel.ports.model import ModelInput, ModelOutput


class SystemOneModel(OpenAiModel):
    """An `OpenAiModel` that asks one choice question for each row. Failover, keys and health checks are shared."""

    batch_api = False
    max_labels = MAX_LABELS

    def __init__(
        self, name: str, config: ModelConfig, warn: Warn, cause_of: CauseOf, key_function: KeyFunction | None = None
    ) -> None:
        super().__init__(name, config, warn, cause_of, key_function)
        self.chat_model = ""
        check_decision_params(key_path(key_path("models", name), "params"), name, config.params)

    @property
    def api(self) -> Api:
        """Always ``chat``: its rows are messages, and its answers are texts."""
        return "chat"

    async def _generate(self, given: ModelInput, server: Server) -> ModelOutput:
        document = await self._client.post(server, PATH, request_of(given))
        return answered_by(delivered(output_of(document, given), given, server), server.origin)
