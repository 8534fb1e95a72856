"""Run Pydantic AI agents as durable functions. This needs the extra ``pydantic-ai``."""

from importlib.util import find_spec

from wsaios.kernel.errors import MissingExtra

if find_spec("pydantic_ai") is None or find_spec("openai") is None:
    raise MissingExtra("Pydantic AI with its OpenAI client", "pydantic-ai")

from wsaios.sdk.pydantic_ai.approvals import Approvals
from wsaios.sdk.pydantic_ai.durability import Durability
from wsaios.sdk.pydantic_ai.messages import history
from wsaios.sdk.pydantic_ai.model import ScheduledModel
from wsaios.sdk.pydantic_ai.scope import durable

__all__ = ["Approvals", "Durability", "ScheduledModel", "durable", "history"]
