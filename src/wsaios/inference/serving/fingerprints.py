"""The fingerprints by which a batch recognises that an earlier answer came from the same model.

They are computed when a model is registered, so nothing here imports a model or uses the network.
"""

import hashlib
import inspect
import sys
from contextlib import suppress
from importlib.machinery import PathFinder
from pathlib import Path

from wsaios.engines.invoke.code_digest import code_digest
from wsaios.inference.custom import CustomModel
from wsaios.inference.huggingface.backend import TransformersBackend
from wsaios.inference.serving.handler import ServedModel
from wsaios.inference.serving.identity import fingerprint, model_identity, model_revision


def fingerprints_of(model: ServedModel, folder: Path) -> tuple[str, ...]:
    """Return the `HandlerSpec.fingerprints` of a model. `folder` is the one in which its files are looked for."""
    backend, config = model.backend, model.config
    settings = [config.backend, config.api, config.system, config.params, config.schema, config.options]
    if model.fallback is not None:
        return (fingerprint([settings, fingerprints_of(model.fallback, folder)]),)
    if isinstance(backend, TransformersBackend):
        known = backend.found or (folder / Path(backend.model).expanduser()).is_dir()
        return (fingerprint([settings, backend.model, backend.version() if known else None]),)
    if isinstance(backend, CustomModel):
        # Two instances of a class may differ in ways that only their names show.
        code = _code_digest(backend, config.backend, folder)
        return (fingerprint([settings, model.name, code, _instance_digest(backend, config.backend)]),)
    identity, revision = model_identity(model), model_revision(model)
    return fingerprint([identity, revision]), f"{fingerprint({model.name: identity})}/{revision}"


def _code_digest(backend: CustomModel, name: str, folder: Path) -> str | None:
    """Return a digest of the file that defines a class or, in a notebook, of its code. None if it is not here."""
    module = name.partition(":")[0]
    file = getattr(sys.modules[module], "__file__", None) if module in sys.modules else _file_of(module, folder)
    if file is not None:
        with suppress(OSError):
            return hashlib.sha256(Path(file).read_bytes()).hexdigest()
    return code_digest(backend.source) if module == "__main__" else None


def _instance_digest(backend: CustomModel, name: str) -> str | None:
    """Return a digest of an instance with its plain attributes. None for a class, or if it is not here."""
    is_imported = name.partition(":")[0] in sys.modules
    return code_digest(backend.source) if is_imported and not inspect.isclass(backend.source) else None


def _file_of(module: str, folder: Path) -> str | None:
    path, spec = [str(folder), *sys.path], None
    for part in module.split("."):
        if (spec := PathFinder.find_spec(part, path)) is None:
            return None
        path = list(spec.submodule_search_locations or ())
    return None if spec is None else spec.origin
