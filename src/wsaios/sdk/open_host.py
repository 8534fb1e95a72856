"""Choose where the batches of ``batch run``, `wsaios.map` and `wsaios.compare` run."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

from wsaios.bootstrap.settings import GRACE_S
from wsaios.config.file import Config
from wsaios.ledger.location import is_service
from wsaios.sdk.batch.driver import CommandHost
from wsaios.sdk.batch.run_scheduler import RunScheduler
from wsaios.sdk.registry import PluginHandlers
from wsaios.sdk.remote.owner_lookup import live_owner, using_owner


def plugin_handlers(config: Config) -> PluginHandlers:
    """Return the handlers and models of the plugins that a configuration enables."""
    if config.plugins is None or not config.plugins.installed:
        return PluginHandlers()
    from wsaios.sdk.embedded.plugin_handlers import record_plugins  # noqa: PLC0415  # most runs have no plugin

    return record_plugins(config)


@contextmanager
def open_host(url: str, grace_s: float = GRACE_S) -> Iterator[CommandHost]:
    """Yield the service at `url`, or the scheduler that owns this ledger, or else the one that runs share.

    Nothing is connected yet. The caller must `stop` the host, on the event loop on which it has used it.

    Raises:
        LedgerOwned: the block has found that the ledger's scheduler cannot run its batch.
    """
    holder = live_owner(url)
    if holder is None or holder.is_run:
        yield RunScheduler(url, grace_s)
        return
    from wsaios.sdk.remote.batch_run import RunningScheduler  # noqa: PLC0415  # most runs need no client

    with nullcontext() if is_service(url) else using_owner(url, holder):
        yield RunningScheduler(url, holder, has_grace=grace_s != GRACE_S)
