"""The handlers and models of plugins, for the commands that run no `Scheduler`."""

from wsaios.config.file import Config
from wsaios.registry.registry import Registrations


def plugin_handlers(config: Config) -> Registrations:
    """Let the plugins that a configuration enables register, and return what they did.

    Raises:
        InvalidInput, UnknownHandler: a plugin cannot be loaded.
    """
    if config.plugins is None or not config.plugins.installed:
        return Registrations()
    from wsaios.sdk.embedded.recording import RecordingScheduler  # noqa: PLC0415  # most commands have no plugin

    return RecordingScheduler(config).recorded


def declared_models(config: Config) -> list[str]:
    """Return the names of the models of a configuration and of its plugins."""
    return [*config.models, *plugin_handlers(config).models]
