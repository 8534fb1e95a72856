"""Carry the models of an applied configuration from the scheduler to its workers."""

from collections.abc import Collection, Iterable
from typing import Final

from wsaios.bootstrap.log import StderrLog
from wsaios.config.changes import Document
from wsaios.config.convert import key_path
from wsaios.config.file import Config
from wsaios.config.redaction import redacted
from wsaios.config.sections.models import TRANSFORMERS
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.storage.config_version import ConfigVersion, ModelUpdate
from wsaios.kernel.tasks.task import MODEL
from wsaios.registry.registry import Registry
from wsaios.sdk.reload.follower import Follower
from wsaios.sdk.reload.models import ModelChanges
from wsaios.sdk.reload.sources import Change

_NEED_SIGNATURE: Final = frozenset(
    {"backend", "options", "base_url", "endpoints", "health"}
    | {"api_key_env", "api_key_file", "api_key_command", "api_key_header", "headers_env"}
)
"""The settings of a model that choose code to run, or where requests and keys are sent."""


def update_for_workers(version: ConfigVersion, earlier: Iterable[ConfigVersion]) -> ModelUpdate:
    """Return what workers take from the version in force. If it came from a file, each follows its own file."""
    if version.source == "file":
        return ModelUpdate()
    models = version.document.get("models", {})
    removed: dict[str, set[str]] = {name: set() for name in models}
    for change in earlier:
        for name, table in change.document.get("models", {}).items():
            if name in models:
                removed[name] |= table.keys() - models[name].keys()
    return ModelUpdate(version.number, models, {name: sorted(keys) for name, keys in removed.items() if keys})


def with_update(own: Document, update: ModelUpdate, served: Collection[str], *, signed: bool) -> Document:
    """Return a worker's own configuration with the update's settings for the models that it serves.

    A key that no version has had stays, because only the worker may know where its model's server is.

    Raises:
        InvalidInput: the update's messages are not signed, and it changes a setting that needs that.
    """
    models = dict(own.get("models", {}))
    for name in update.models.keys() & set(served):
        before = models.get(name, {})
        gone = update.removed.get(name, ())
        models[name] = after = {key: value for key, value in before.items() if key not in gone} | update.models[name]
        # A model from the Hugging Face Hub may bring code of its own.
        guarded = _NEED_SIGNATURE | ({"model"} if after.get("backend") == TRANSFORMERS else set())
        if not signed:
            for key in sorted(guarded):
                if redacted(before.get(key), ("models", name, key)) != redacted(after.get(key), ("models", name, key)):
                    reason = "changes only by signed messages; set WSAIOS_WORKER_SECRET, or edit the worker's own file"
                    raise InvalidInput(key_path(key_path("models", name), key), reason)
    return own | {"models": models}


class WorkerConfig:
    """Follows the configuration for a worker with these `handlers`. `signed` is whether its messages can be trusted.

    Attributes:
        version: The applied version that its models follow, or 0.
        error: Why it has rejected the scheduler's latest update, if it has.
    """

    def __init__(self, config: Config, registry: Registry, handlers: Collection[str], *, signed: bool) -> None:
        self.version = 0
        self.error = ""
        served = {name.removeprefix(MODEL) for name in handlers if name.startswith(MODEL)}
        self._configured = served & config.models.keys()
        self._in_code = served - config.models.keys()
        self._signed = signed
        self._follower = Follower(config, StderrLog())
        self._follower.parts.append(
            ModelChanges(registry, {MODEL + name for name in self._configured}.__contains__).part
        )
        self._update = ModelUpdate()
        self._tried: tuple[ModelUpdate, Document] | None = None

    async def watch(self) -> None:
        """Follow the file and the key in etcd until `close`."""

        async def step() -> None:
            self._choose()

        await self._follower.read()
        self._choose()
        self._follower.watch(step)

    async def close(self) -> None:
        """Stop following."""
        await self._follower.close()

    def update(self, update: ModelUpdate) -> None:
        """Put the scheduler's update into force, or reject it whole."""
        self._update = update
        self._choose()

    def _choose(self) -> None:
        follower = self._follower
        update = self._update
        if follower.key is not None:
            # The worker reads the same change from etcd itself.
            follower.choose()
            self.version = (
                update.version if redacted(follower.change.document).get("models", {}) == update.models else 0
            )
        elif not update.version and not self.version:
            self._tried = None
            self.error = ""
            follower.choose()
        elif self._tried != (tried := (update, follower.file.document)):
            self._tried = tried
            with follower.logging("the scheduler's configuration was rejected; the earlier one stays in force"):
                try:
                    follower.use(self._change(update))
                except Exception as error:
                    self.error = str(error)
                    raise
                self.version = update.version
                self.error = ""

    def _change(self, update: ModelUpdate) -> Change:
        own = self._follower.file.change()
        if not update.version:
            return own
        if in_code := self._in_code & update.models.keys():
            raise InvalidInput(key_path("models", min(in_code)), "this worker did not take the model from its file")
        return Change(with_update(own.document, update, self._configured, signed=self._signed), source="command")
