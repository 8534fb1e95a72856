"""Fingerprints of what a batch's results and cached answers depend on, apart from the input.

A model's settings are part of the batch key. A handler's source and a server's address are not, so that a batch can
resume after a bug fix or a move; they are stored as revisions, and compared when the batch is found again.
"""

import hashlib
import inspect
import json
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from wsaios.inference.huggingface.backend import TransformersBackend
from wsaios.inference.openai.model import OpenAiModel
from wsaios.inference.serving.handler import ServedModel


def fingerprint(value: object) -> str:
    """Return a short digest of a JSON value. The order of keys has no effect."""
    return hashlib.sha256(json.dumps(value, sort_keys=True, default=str).encode()).hexdigest()[:32]


def model_identity(model: ServedModel) -> dict[str, Any]:
    """Return the settings of a model that affect its answers."""
    config, backend = model.config, model.backend
    names = sorted({str(each.model) for each in backend.endpoints}) if isinstance(backend, OpenAiModel) else None
    if isinstance(backend, TransformersBackend):
        names = [backend.model]
    settings: dict[str, Any] = {
        "system": config.system,
        "params": config.params,
        "options": config.options,
        "names": names,
        "schema": config.schema,
    }
    # Empty settings are left out, so that adding a new one does not change existing keys.
    return {"backend": config.backend, "api": backend.api} | {name: each for name, each in settings.items() if each}


def setting_digests(model: ServedModel) -> dict[str, str]:
    """Return a digest of each setting that affects a model's answers and is the same on every machine, by key."""
    config = model.config
    settings = {"backend": config.backend, "system": config.system, "params": config.params, "schema": config.schema}
    if isinstance(model.backend, OpenAiModel):
        settings["model"] = {str(each.model): True for each in model.backend.endpoints}
    return {key: fingerprint(value) for key, value in settings.items()}


def model_revision(model: ServedModel) -> str | None:
    """Return the revision of a model's server addresses, of its weights, or of the source of its class."""
    if isinstance(model.backend, OpenAiModel):
        return f"address:{fingerprint(sorted({each.base_url.rstrip('/') for each in model.backend.endpoints}))}"
    if isinstance(model.backend, TransformersBackend):
        return f"version:{fingerprint(model.backend.version())}"
    return source_revision(model.config.backend, model.backend.source)


def cache_scope(model: ServedModel) -> str:
    """Return a fingerprint that only models with the same answers share."""
    if isinstance(model.backend, OpenAiModel):
        shares = [(each.base_url.rstrip("/"), each.model, each.weight) for each in model.backend.endpoints]
        return fingerprint([model.backend.api, shares])
    # Two instances of a class may differ in ways that only their names show.
    return fingerprint([model.name, model_identity(model), model_revision(model)])


def source_revision(name: str, function: object) -> str | None:
    """Return the revision of the module in ``MODULE:FUNCTION`` and of the one that defines it; None without files."""
    modules = [sys.modules.get(name.partition(":")[0]), inspect.getmodule(function)]
    digests = set()
    for file in filter(None, (getattr(module, "__file__", None) for module in modules)):
        with suppress(OSError):
            digests.add(hashlib.sha256(Path(file).read_bytes()).hexdigest())
    return f"source:{fingerprint(sorted(digests))}" if digests else None


def changes(before: Mapping[str, str], now: Mapping[str, str]) -> list[str]:
    """Describe each handler whose revision differs, as in "the source of job:ask". Unknown revisions are skipped."""
    return [f"the {each.partition(':')[0]} of {name}" for name, each in now.items() if before.get(name, each) != each]
