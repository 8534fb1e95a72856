"""``wsaios plugin``: list and check plugins."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from wsaios.cli.common.errors import reporting_errors
from wsaios.cli.common.options import ConfigOption, JsonOption
from wsaios.cli.terminal.output import print_json, print_lines, print_result, table

if TYPE_CHECKING:
    from wsaios.registry.plugins.manifest import Plugin

plugin = typer.Typer(name="plugin", help="List and check plugins.", no_args_is_help=True)


@plugin.command("list")
def list_plugins(config: ConfigOption = None, *, as_json: JsonOption = False) -> None:
    """List enabled plugins, and any others that are installed."""
    with reporting_errors(as_json=as_json):
        from wsaios.registry.plugins.discovery import installed, version_of

        rows = [_row(plugin) for plugin in _enabled(config)]
        names = {row["name"] for row in rows}
        rows += [
            {"name": name, "version": version_of(entry), "enabled": False, "hooks": [], "description": ""}
            for name, entry in sorted(installed().items())
            if name not in names
        ]
        if as_json:
            print_json(rows)
        else:
            cells = [list((row | {"hooks": ", ".join(row["hooks"])}).values()) for row in rows]
            print_lines(table(list(rows[0]), cells) if rows else ["no plugins"])


@plugin.command()
def check(
    manifest: Annotated[
        str | None, typer.Argument(metavar="FILE", help="What to check. Default: all enabled plugins.")
    ] = None,
    config: ConfigOption = None,
    *,
    as_json: JsonOption = False,
) -> None:
    """Check plugin manifests, scripts and dependencies. This imports entry points, but doesn't run any hooks."""
    with reporting_errors(as_json=as_json):
        from wsaios.engines.invoke.code.handler_import import import_function
        from wsaios.registry.plugins.manifest import read_manifest

        plugins = _enabled(config) if manifest is None else [read_manifest(Path(manifest), manifest)]
        for plugin in plugins:
            if plugin.register:
                import_function(plugin.register, Path.cwd(), f"plugin {plugin.name!r}")
        lines = [f"{plugin.name} {plugin.version}: ok" for plugin in plugins] or ["no plugins are enabled"]
        print_result([{"name": plugin.name, "version": plugin.version} for plugin in plugins], lines, as_json=as_json)


def _enabled(config: str | None) -> list[Plugin]:
    from wsaios.config.file import read_config
    from wsaios.registry.plugins.discovery import enabled_plugins

    configured = read_config(config, Path.cwd())
    return [] if configured.plugins is None else enabled_plugins(configured.plugins, configured.folder)


def _row(plugin: Plugin) -> dict[str, Any]:
    hooks = [hook.event for hook in plugin.hooks]
    return {
        "name": plugin.name,
        "version": plugin.version,
        "enabled": True,
        "hooks": hooks,
        "description": plugin.description,
    }
