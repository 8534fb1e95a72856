"""Scheduler settings and their validation."""

import os
from typing import Final

import msgspec

from wsaios.engines.callback import keys_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.limit import Limit
from wsaios.kernel.policy import AnyPolicy, FairShare, Ordering
from wsaios.kernel.task import LaneSpec
from wsaios.ledger.ownership import LEASE_S
from wsaios.planning.calls import seconds, whole
from wsaios.planning.limits import limits_of
from wsaios.planning.ordering import ordering_of
from wsaios.scheduler.runtime.prune import MAX_RETENTION_S
from wsaios.scheduler.service.submit import Limits

GRACE_S: Final = 10.0
MIN_LEASE_S: Final = 0.5
MAX_LIMIT: Final = 1 << 40


class Secret(str):
    """A text that does not show itself."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "'…'"


class Settings(msgspec.Struct, frozen=True):
    """How a scheduler is set up; `lanes` are added to, or replace, the lanes ``default``,
    ``thread`` and ``process`` (a slot for each processor, and short calls at hand beyond them).

    `retention_s` is how long finished work is kept; None: as the last owner of this ledger who named it, else 7
    days. `http_allow_private`: actions of type ``api``, steps with ``http`` and callbacks may call addresses that are
    not public; WSAIOS_HTTP_ALLOW_PRIVATE=1 allows it, too.
    `only_client`: it decides nothing, and only takes work in; with `carries` runs of workflows go on as far as nothing
    must start for it. `who` is what others are told of this process.

    `serves` False: it works for its own process alone, pursues no goals and opens no door. `policy` (a name such as
    ``"deadline"``, or a policy of `wsaios.policies`) and `fair_share` (True, or `FairShare` with weights) say what
    starts next. They are kept in the ledger, so that everyone who takes work in gives it its place by the same measure;
    None: as the ledger says, else ``"priority"`` without shares. What waits gets its new place step by step. `bounds`
    are limits of what runs; they are kept in the ledger, too, beside those that it has under other names. `lease_s`
    is how long an owner of a ledger on a server may be silent before another one may take over. `callback_secret` signs
    callbacks: ``whsec_…``, or several parted by spaces; None: what WSAIOS_CALLBACK_SECRET says. It is not shown.
    """

    lanes: tuple[LaneSpec, ...] = ()
    limits: Limits = Limits()
    grace_s: float = GRACE_S
    retention_s: float | None = None
    policy: str | AnyPolicy | None = None
    fair_share: bool | FairShare | None = None
    only_client: bool = False
    carries: bool = False
    who: str = "scheduler"
    serves: bool = True
    http_allow_private: bool = False
    lease_s: float = LEASE_S
    bounds: tuple[Limit, ...] = ()
    callback_secret: str | None = None

    def __post_init__(self) -> None:
        """Keep what must not be seen out of logs and tracebacks."""
        if self.callback_secret is not None:
            msgspec.structs.force_setattr(self, "callback_secret", Secret(self.callback_secret))


def callback_keys(settings: Settings) -> tuple[bytes, ...]:
    """What signs callbacks; nothing where there is no secret, or nothing runs.

    Raises:
        InvalidInput: the secret is none.
    """
    if settings.only_client:
        return ()
    return keys_of(settings.callback_secret or os.environ.get("WSAIOS_CALLBACK_SECRET") or "")


def allows_private(settings: Settings) -> bool:
    """Whether addresses that are not public may be called."""
    return settings.http_allow_private or os.environ.get("WSAIOS_HTTP_ALLOW_PRIVATE") == "1"


def check_settings(settings: Settings) -> None:
    """Refuse what no scheduler could work with, before anything is made."""
    if not isinstance(settings, Settings):
        raise InvalidInput("settings", f"must be Settings(…), not {settings!r:.80}")
    if not isinstance(settings.limits, Limits):
        raise InvalidInput("limits", f"must be Limits(…), not {settings.limits!r:.80}")
    for field in msgspec.structs.fields(Limits):
        whole(f"limits.{field.name}", getattr(settings.limits, field.name), 1, MAX_LIMIT)
    if settings.retention_s is not None:
        seconds("retention_s", settings.retention_s, 0.0, MAX_RETENTION_S)
    seconds("lease_s", settings.lease_s, MIN_LEASE_S, 3600.0)
    ordering_of(Ordering(), settings.policy, fair_share=settings.fair_share)
    limits_of(settings.bounds)
