"""Read the secrets and certificates with which the service connects to a broker."""

import os
import ssl
from pathlib import Path

from wsaios.bootstrap.certificates import renewing_context
from wsaios.config.secrets import add_secrets
from wsaios.config.sections.kafka import KafkaConfig
from wsaios.config.sections.mqtt import MqttConfig
from wsaios.kernel.errors import InvalidInput


def secret_in(path: str, variable: str | None) -> str | None:
    """Return the value of the environment variable that the key at `path` names, or raise `InvalidInput`."""
    if variable is None:
        return None
    secret = os.environ.get(variable, "")
    if not secret or not secret.isprintable():
        raise InvalidInput(path, f"the environment variable {variable} is not set, or is not printable text")
    return secret


def secret_from(path: str, file: Path) -> str:
    """Return the line in the file that the key at `path` names, or raise `InvalidInput`."""
    try:
        secret = file.read_text(encoding="utf-8-sig").rstrip("\r\n")
    except (OSError, ValueError) as error:
        raise InvalidInput(path, f"cannot be read: {getattr(error, 'strerror', None) or 'it is not text'}") from None
    if not secret or not secret.isprintable():
        raise InvalidInput(path, "must hold one line of printable text")
    add_secrets([secret], source=file)
    return secret


def client_context(path: str, config: MqttConfig | KafkaConfig, folder: Path) -> ssl.SSLContext:
    """Return a TLS context that verifies the broker, and follows changes of the files in the table at `path`."""
    files = [str(folder / name) for name in (config.ca_file, config.cert_file, config.key_file) if name]
    return renewing_context(files, lambda: _load_context(path, config, folder))


def _load_context(path: str, config: MqttConfig | KafkaConfig, folder: Path) -> ssl.SSLContext:
    key = "ca_file"
    try:
        context = ssl.create_default_context(cafile=None if config.ca_file is None else folder / config.ca_file)
        if config.cert_file is not None:
            key = "cert_file"
            context.load_cert_chain(folder / config.cert_file, folder / (config.key_file or config.cert_file))
    except (OSError, ValueError) as error:
        raise InvalidInput(f"{path}.{key}", f"cannot be used: {getattr(error, 'strerror', None) or error}") from error
    return context
