"""Helpers for calling the openai backend directly."""

import socket
from contextlib import asynccontextmanager, contextmanager

from wsaios import ModelInput
from wsaios.config.sections.models import model_config
from wsaios.engines.provider.classify import cause_of
from wsaios.inference.openai.model import OpenAiModel


@asynccontextmanager
async def loaded(warn=lambda *_, **__: None, **options):
    model = OpenAiModel("small", model_config("", options), warn, cause_of)
    await model.load()
    try:
        yield model
    finally:
        await model.unload()


def question(text="tea", *, at_most_once=False, **params):
    return ModelInput([{"role": "user", "content": text}], params, at_most_once)


async def ask(given=None, **options):
    """Return the output or the error of one request."""
    async with loaded(**options) as model:
        (output,) = await model.generate([given or question()])
    return output


@contextmanager
def refusing_url():
    """Yield the URL of a port that is reserved but accepts no connections."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}/v1"
