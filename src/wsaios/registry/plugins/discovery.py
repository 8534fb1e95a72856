"""Find the plugins that a configuration enables, by manifest or by entry point."""

from importlib import metadata, util
from pathlib import Path
from typing import Final

import msgspec

from wsaios.config.sections.plugins import PluginsConfig
from wsaios.kernel.errors import InvalidInput
from wsaios.registry.plugins.manifest import Plugin, read_manifest

GROUP: Final = "wsaios.plugins"
MANIFEST: Final = "plugin.yaml"


def installed() -> dict[str, metadata.EntryPoint]:
    """Return the entry points of all installed plugins by name, without importing any."""
    return {entry_point.name: entry_point for entry_point in metadata.entry_points(group=GROUP)}


def version_of(entry: metadata.EntryPoint) -> str:
    """Return the version of the distribution that declares an entry point."""
    return "" if entry.dist is None else entry.dist.version


def enabled_plugins(config: PluginsConfig, folder: Path) -> list[Plugin]:
    """Read and check the enabled plugins. `folder` holds the configuration file.

    Raises:
        InvalidInput: a plugin is missing, invalid or enabled twice, or one of its dependencies is not met.
    """
    plugins = [read_manifest(folder / path, path) for path in config.manifests]
    entries = installed() if config.installed else {}
    for name in config.installed:
        if name not in entries:
            reason = f"no plugin {name!r} is installed; installed plugins: {', '.join(sorted(entries)) or 'none'}"
            raise InvalidInput("plugins.installed", reason)
        plugins.append(_from_entry_point(entries[name]))
    names = [plugin.name for plugin in plugins]
    for name in names:
        if names.count(name) > 1:
            raise InvalidInput("plugins", f"two enabled plugins have the name {name!r}")
    return plugins


def _from_entry_point(entry: metadata.EntryPoint) -> Plugin:
    """Describe an installed plugin. Its manifest, if any, is in its package, which is not imported yet."""
    package = entry.module.partition(".")[0]
    spec = util.find_spec(package)
    if spec is None:
        raise InvalidInput("plugins.installed", f"the module {package!r} of the plugin {entry.name!r} is missing")
    files = (Path(folder, MANIFEST) for folder in spec.submodule_search_locations or ())
    file = next(filter(Path.is_file, files), None)
    if file is None and not entry.attr:
        reason = f"the plugin {entry.name!r} has no {package}/{MANIFEST}, and its entry point names no function"
        raise InvalidInput("plugins.installed", reason)
    plugin = Plugin(entry.name, version_of(entry), Path()) if file is None else read_manifest(file, str(file))
    return msgspec.structs.replace(
        plugin, name=entry.name, register=f"{entry.module}:{entry.attr}" if entry.attr else ""
    )
