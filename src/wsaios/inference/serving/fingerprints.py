"""The fingerprints by which a batch recognises that an earlier answer came from the same model.

They are computed when a model is registered, so nothing here imports a model or uses the network.
"""

from pathlib import Path

from wsaios.inference.serving.handler import ServedModel
from wsaios.inference.serving.identity import fingerprint, model_identity, model_revision


def fingerprints_of(model: ServedModel, folder: Path) -> tuple[str, ...]:
    """Return the `HandlerSpec.fingerprints` of a model. `folder` is the one in which its files are looked for."""
    backend, config = model.backend, model.config
    settings = [config.backend, config.api, config.system, config.params, config.schema, config.options]
    if model.fallback is not None:
        return (fingerprint([settings, fingerprints_of(model.fallback, folder)]),)
    if (local := backend.local_identity(folder)) is not None:
        return (fingerprint([settings, *local]),)
    identity, revision = model_identity(model), model_revision(model)
    return fingerprint([identity, revision]), f"{fingerprint({model.name: identity})}/{revision}"
