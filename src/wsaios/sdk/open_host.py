"""Choose where the batches of ``batch run``, `wsaios.map` and `wsaios.compare` run."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

from wsaios.bootstrap.settings import GRACE_S
from wsaios.ledger.location import is_service
from wsaios.sdk.batch.hosts.driver import CommandHost
from wsaios.sdk.batch.hosts.run_scheduler import RunScheduler
from wsaios.sdk.batch.plan.supplied import Supplied
from wsaios.sdk.plugin_handlers import plugin_handlers
from wsaios.sdk.remote.owner_lookup import live_owner, using_owner


@contextmanager
def open_host(url: str, grace_s: float = GRACE_S, *, dry_run: bool = False) -> Iterator[CommandHost]:
    """Yield the service at `url`, or the scheduler that owns this ledger, or else the one that runs share.

    A `dry_run` plans with the folder's own models unless `url` is a service, and never starts its host.
    Nothing is connected yet. The caller must `stop` the host, on the event loop on which it has used it.

    Raises:
        LedgerOwned: the block has found that the ledger's scheduler cannot run its batch.
    """
    holder = None if dry_run and not is_service(url) else live_owner(url)
    if holder is None or holder.is_run:
        yield RunScheduler(url, grace_s, Supplied(writes_file=True, plugins=plugin_handlers))
        return
    from wsaios.sdk.remote.batch_run import RunningScheduler  # noqa: PLC0415  # most runs need no client

    with nullcontext() if is_service(url) else using_owner(url, holder):
        yield RunningScheduler(url, holder, has_grace=grace_s != GRACE_S)
