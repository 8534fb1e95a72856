"""Connect a scheduler to the plugins that its configuration enables."""

from pathlib import Path

from wsaios.bootstrap.wiring import Wiring
from wsaios.config.plugins import PluginsConfig
from wsaios.kernel.errors import InvalidInput
from wsaios.plugins.discovery import enabled_plugins
from wsaios.plugins.hooks import Hooks
from wsaios.sdk.handler_import import import_function


def load_plugins(scheduler: object, wiring: Wiring, config: PluginsConfig, folder: Path) -> Hooks:
    """Check the plugins, let them register their handlers, and subscribe their hooks to the scheduler's commits.

    Raises:
        InvalidInput, UnknownHandler: a plugin cannot be loaded.
    """
    plugins = enabled_plugins(config, folder)
    for plugin in plugins:
        if plugin.register:
            register = import_function(plugin.register, folder, f"plugin {plugin.name!r}")
            try:
                register(scheduler)
            except Exception as error:
                reason = f"{plugin.register} raised {type(error).__name__}: {error}"
                raise InvalidInput(f"plugin {plugin.name!r}", reason) from error

    def tenant_of(number: int) -> str:
        core = wiring.loop.core
        shard = None if core is None else core.table.shards.get(number)
        return "" if shard is None else shard.tenant

    hooks = Hooks(() if wiring.settings.only_client else plugins, config, wiring.clock, wiring.log, tenant_of)
    if hooks.counts:
        wiring.loop.recorders.add(hooks)
    return hooks
