"""Find a model in a folder or on the Hugging Face Hub, and describe the workers that run it."""

import asyncio
import json
from functools import cached_property
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from wsaios.config.models import TRANSFORMERS, Api, ModelConfig
from wsaios.inference.worker.model import WorkerModel
from wsaios.kernel.errors import MissingExtra, ModelUnavailable

_LIBRARIES: Final = ("torch", "transformers", "sentence_transformers")
_GENERATING: Final = ("CausalLM", "LMHeadModel", "ConditionalGeneration")
_BATCH_TOKENS: Final = 32_768


class TransformersBackend:
    """A model that transformers or sentence-transformers can load. A relative folder starts at `folder`.

    Attributes:
        model: The model's folder or its name on the Hub, as the user gave it.
        found: Whether the model has been looked up, so that `api` needs no network.
    """

    def __init__(self, name: str, config: ModelConfig, folder: Path) -> None:
        self.model = config.model or name
        self.found = False
        self._name = name
        self._config = config
        self._folder = folder / Path(self.model).expanduser()

    @cached_property
    def api(self) -> Api:
        """The result of `find`. The first use may wait for the network."""
        return self.find()

    def find(self) -> Api:
        """Look the model up. Returns its configured API, else ``chat`` for a language model, else ``embeddings``.

        Raises:
            MissingExtra, ModelUnavailable: the libraries or the model are missing.
        """
        description = self._description
        self.found = True
        if self._config.api is not None:
            return self._config.api
        if description.name == "modules.json":
            return "embeddings"
        try:
            kinds = json.loads(description.read_bytes()).get("architectures")
        except (OSError, ValueError, AttributeError) as error:
            raise ModelUnavailable(self._name, f"cannot read {description}: {error}") from None
        return "chat" if not kinds or any(str(each).endswith(_GENERATING) for each in kinds) else "embeddings"

    def version(self) -> list[object]:
        """Return values that change with the weights: the Hub's commit, or the sizes and times of a folder's files."""
        if not self._folder.is_dir():
            return [self._description.parent.name]
        files = sorted(file for kind in ("safetensors", "bin") for file in self._folder.glob(f"*.{kind}"))
        return [(file.name, file.stat().st_size, file.stat().st_mtime_ns) for file in files if file.exists()]

    async def pull(self) -> Path:
        """Load the model once, which downloads exactly the files that it needs. Returns their folder."""
        model = await self.create(0)
        await model.load()
        await model.unload()
        return self._description.parent

    async def create(self, index: int) -> WorkerModel:
        """Return instance number `index`, not yet loaded."""
        await asyncio.to_thread(self.find)
        config = self._config
        settings = {
            "source": str(self._folder) if self._folder.is_dir() else self.model,
            "device": config.device,
            "index": index,
            "pool_size": config.pool_size,
            "batch_tokens": config.batch_tokens or _BATCH_TOKENS,
            "options": config.options,
        }
        if self.api == "embeddings":
            return WorkerModel(self._name, f"{__package__}.embedder:Embedder", settings)
        return WorkerModel(self._name, f"{__package__}.generator:Generator", settings | {"chat": self.api == "chat"})

    @cached_property
    def _description(self) -> Path:
        """The module list of a sentence-transformers model, or else the configuration of a transformers model."""
        for library in _LIBRARIES:
            if find_spec(library) is None:
                raise MissingExtra(f"{library}, which the model {self._name} needs,", TRANSFORMERS)
        if self._folder.is_dir():
            found = self._in_folder("modules.json") or self._in_folder("config.json")
        elif self.model.startswith((".", "/", "~")):
            raise ModelUnavailable(self._name, f"there is no folder {self._folder}")
        else:
            found = self._on_hub("modules.json") or self._on_hub("config.json")
        if found is None:
            raise ModelUnavailable(self._name, f"{self.model} has no config.json, so transformers cannot load it")
        return found

    def _in_folder(self, file: str) -> Path | None:
        return self._folder / file if (self._folder / file).is_file() else None

    def _on_hub(self, file: str) -> Path | None:
        from huggingface_hub import hf_hub_download  # noqa: PLC0415  # needs an optional extra
        from huggingface_hub.errors import EntryNotFoundError  # noqa: PLC0415

        where = {key: self._config.options[key] for key in ("revision", "cache_dir") if key in self._config.options}
        try:
            return Path(hf_hub_download(self.model, file, **where))
        except Exception as error:  # noqa: BLE001  # the client raises many kinds
            # Without a network, a file that the cache lacks looks like one that the model lacks.
            if isinstance(error, EntryNotFoundError) and file == "modules.json":
                return None
            reason = f"{type(error).__name__}: {str(error).strip().partition(chr(10))[0]}"
            raise ModelUnavailable(
                self._name, f"{self.model} is not a folder, and the Hugging Face Hub did not provide it ({reason})"
            ) from None
