"""Prepare a scheduler's models for online calls."""

# ruff: noqa: SLF001  # this package composes a Scheduler with the gateways, through what is not its public API

from typing import Final

from wsaios.config.models import OPENAI, ModelConfig
from wsaios.inference.minilm_model import MiniLmModel
from wsaios.inference.models import downloaded
from wsaios.inference.serving.handler import ServedModel
from wsaios.inference.serving.registry import BATCH_SIZE
from wsaios.inference.weights import MINILM
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.task import MODEL
from wsaios.sdk.embedded.scheduler import Scheduler

_CALLS_PER_RESERVED: Final = 8


def prepare_models(scheduler: Scheduler) -> None:
    """Declare the built-in model if it is downloaded, and reserve a part of each model's calls.

    By default a local model reserves none, because an idle instance costs far more than an idle connection.

    Raises:
        InvalidInput: a model reserves all its calls.
    """
    if MODEL + MINILM not in scheduler._specs and MINILM in downloaded():
        scheduler.add_model(MINILM, MiniLmModel, batch_size=BATCH_SIZE)
    for name, model in scheduler._models.served.items():
        model.limits.reserve(_reserved_share(name, model))
    scheduler._config.models.reserved_share = _reserved_share


def _reserved_share(name: str, model: ServedModel) -> float:
    reserved = model.config.online_reserved
    if reserved is None:
        reserved = model.running // _CALLS_PER_RESERVED if model.config.backend == OPENAI else 0
    if reserved >= model.running:
        raise InvalidInput(f"models.{name}.online_reserved", f"must be less than running, which is {model.running}")
    return reserved / model.running


def model_api(scheduler: Scheduler, name: str) -> str:
    """Return which of OpenAI's APIs a model has."""
    model = scheduler._models.served.get(name)
    return "chat" if model is None else model.backend.api


def online_wait_s(scheduler: Scheduler, handler: str) -> float:
    """Return how long an online call of a model's handler may wait to start."""
    model = scheduler._models.served.get(handler.removeprefix(MODEL))
    return (ModelConfig() if model is None else model.config).online_wait_s
