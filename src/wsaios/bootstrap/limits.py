"""The size limits of a scheduler, from its settings and its configuration file."""

import msgspec

from wsaios.config.file import Config
from wsaios.kernel.storage.blobs import MODEL_BYTES
from wsaios.scheduler.service.submit import Limits


def configured_limits(given: Limits, config: Config) -> Limits:
    """Return the limits `given` in code, with the file's limit for models unless the code has set one."""
    if getattr(given, "model_bytes", None) != MODEL_BYTES:
        return given  # this includes a value of another type, which `check_settings` refuses
    return msgspec.structs.replace(given, model_bytes=config.payloads.model_bytes)
