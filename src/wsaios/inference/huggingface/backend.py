"""Find a model in a folder or on the Hugging Face Hub, and describe the workers that run it."""

import asyncio
import json
from functools import cached_property
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

from wsaios.config.sections.models import TRANSFORMERS, Api, ModelConfig
from wsaios.inference.backend import BATCH_SIZE, Backend, Revision
from wsaios.inference.huggingface.kinds import SUPPORTED, Kind, UnsupportedModel, kind_of
from wsaios.inference.worker.model import WorkerModel
from wsaios.kernel.errors import MissingExtra, ModelUnavailable

_LIBRARIES: Final = ("torch", "transformers", "sentence_transformers")
_MODULES: Final = "modules.json"
_SENTENCE_CONFIG: Final = "config_sentence_transformers.json"


class TransformersBackend(Backend):
    """A model that transformers or sentence-transformers can load. A relative folder starts at `folder`.

    `limit_mib` is the memory that all models may use on one device.

    Attributes:
        model: The model's folder or its name on the Hub, as the user gave it.
    """

    text_only = True
    batch_size = BATCH_SIZE

    def __init__(self, name: str, config: ModelConfig, folder: Path, limit_mib: int | None = None) -> None:
        self.model = config.model or name
        self.names = [self.model]
        self.is_looked_up = False
        self._name = name
        self._config = config
        self._limit_mib = limit_mib
        self._folder = folder / Path(self.model).expanduser()

    @cached_property
    def api(self) -> Api:
        """As configured, else ``embeddings`` for an embedding model, else ``chat``. The first use looks the model up.

        Raises:
            MissingExtra, ModelUnavailable: the libraries or the model are missing, or its kind is not supported.
        """
        kind = self._kind
        self.is_looked_up = True
        self.ends_rows_early = kind == "generator"
        return self._config.api or ("embeddings" if kind == "embedder" else "chat")

    def find(self) -> None:
        """Look the model up. Raises the same errors as `api`."""
        _ = self.api

    def revision(self) -> Revision:
        """Return the version of the weights."""
        return "version", self._version()

    def local_identity(self, folder: Path) -> list[object]:
        """Return the model's name and, unless that would need the network, the version of its weights."""
        known = self.is_looked_up or (folder / Path(self.model).expanduser()).is_dir()
        return [self.model, self._version() if known else None]

    async def pull(self) -> Path:
        """Load the model once, which downloads exactly the files that it needs. Returns their folder."""
        model = await self.create(0)
        await model.load()
        await model.unload()
        return self._description.parent

    async def create(self, _index: int) -> WorkerModel:
        """Return an instance, not yet loaded."""
        await asyncio.to_thread(self.find)
        config = self._config
        settings = {
            "source": str(self._folder) if self._folder.is_dir() else self.model,
            "options": config.options,
            "batch_tokens": config.batch_tokens,
            "wanted": config.device,
            "pool_size": config.pool_size,
            "limit_mib": config.memory_mib or self._limit_mib,
        }
        if self._kind == "classifier":
            return WorkerModel(self._name, f"{__package__}.classifier:Classifier", settings)
        if self._kind == "embedder":
            return WorkerModel(self._name, f"{__package__}.embedder:Embedder", settings)
        return WorkerModel(self._name, f"{__package__}.generator:Generator", settings | {"chat": self.api == "chat"})

    def _version(self) -> list[object]:
        """Return values that change with the weights: the Hub's commit, or the sizes and times of a folder's files."""
        if not self._folder.is_dir():
            return [self._description.parent.name]
        files = sorted(file for kind in ("safetensors", "bin") for file in self._folder.glob(f"*.{kind}"))
        return [(file.name, file.stat().st_size, file.stat().st_mtime_ns) for file in files if file.exists()]

    @cached_property
    def _kind(self) -> Kind:
        description = self._description
        api = self._config.api
        # The class of a model that brings its own code can have any name, so `api` decides.
        if api == "embeddings" or (api is not None and self._config.options.get("trust_remote_code")):
            return "embedder" if api == "embeddings" else "generator"
        try:
            if description.name == _MODULES:
                return self._sentence_kind() if api is None else "generator"
            kind = kind_of(self._read(description))
        except UnsupportedModel as error:
            raise ModelUnavailable(self._name, f"{self.model} {error}; {SUPPORTED}") from None
        return "generator" if kind == "embedder" and api is not None else kind

    def _sentence_kind(self) -> Kind:
        """Return ``embedder``. The same files also describe cross-encoders and sparse encoders, which are refused."""
        file = self._file(_SENTENCE_CONFIG)
        name = None if file is None else self._read(file).get("model_type")
        if name not in {None, "SentenceTransformer"}:
            raise UnsupportedModel(f"is a {name}")
        return "embedder"

    def _read(self, file: Path) -> dict[str, Any]:
        try:
            return dict(json.loads(file.read_bytes()).items())
        except (OSError, ValueError, AttributeError) as error:
            raise ModelUnavailable(self._name, f"cannot read {file}: {error}") from None

    @cached_property
    def _description(self) -> Path:
        """The module list of a sentence-transformers model, or else the configuration of a transformers model."""
        for library in _LIBRARIES:
            if find_spec(library) is None:
                raise MissingExtra(f"{library}, which the model {self._name} needs,", TRANSFORMERS)
        if not self._folder.is_dir() and self.model.startswith((".", "/", "~")):
            raise ModelUnavailable(self._name, f"there is no folder {self._folder}")
        path = self._file(_MODULES) or self._file("config.json")
        if path is None:
            raise ModelUnavailable(self._name, f"{self.model} has no config.json, so transformers cannot load it")
        return path

    def _file(self, file: str) -> Path | None:
        if not self._folder.is_dir():
            return self._on_hub(file)
        return self._folder / file if (self._folder / file).is_file() else None

    def _on_hub(self, file: str) -> Path | None:
        from huggingface_hub import hf_hub_download  # noqa: PLC0415  # needs an optional extra
        from huggingface_hub.errors import EntryNotFoundError  # noqa: PLC0415

        where = {key: self._config.options[key] for key in ("revision", "cache_dir") if key in self._config.options}
        try:
            return Path(hf_hub_download(self.model, file, **where))
        except Exception as error:  # noqa: BLE001  # the client raises many kinds
            # Without a network, a file that the cache lacks looks like one that the model lacks.
            if isinstance(error, EntryNotFoundError) and file != "config.json":
                return None
            reason = f"{type(error).__name__}: {str(error).strip().partition(chr(10))[0]}"
            raise ModelUnavailable(
                self._name, f"{self.model} is not a folder, and the Hugging Face Hub did not provide it ({reason})"
            ) from None
