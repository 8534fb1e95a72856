"""A tenant's quota on tokens and cost, which comes from the configuration, from ``set_quota`` or from both.

A stored amount overrides that of ``"*"``. An amount that the tenant's own table in the file sets can't be stored. If
it is added to the file later, the file wins, and the scheduler warns. While no scheduler is running, the file is the
one that the last scheduler had.

A task can't change its own tenant's quota. That guards against mistakes, not against untrusted code: anything that can
open the ledger can change a quota.

A running gateway request reserves its estimated input and its token limit. While the rest of the quota is reserved, new
requests wait for up to `online_wait_s`. A provider's batch leaves about a tenth of the unspent quota free for them.
"""

from datetime import datetime
from typing import Final

import msgspec

from wsaios.kernel.costs.usage import COST, TOKENS, Cap, Usage

STORED_QUOTAS: Final = "quotas"
"""The record collection of what ``set_quota`` has stored: a `Cap` without a period, under the tenant's name."""
CONFIGURED_QUOTAS: Final = "configured_quotas"
"""The fact component with the last scheduler's `ConfiguredQuota` values, by tenant or ``*``."""
decode_cap: Final = msgspec.json.Decoder(Cap).decode


class QuotaView(msgspec.Struct, frozen=True):
    """A tenant's quota on tokens and cost, and what it has used.

    Attributes:
        cost, tokens: What it may use in each period. None means no limit.
        used: Its usage in the current period.
        period: A calendar ``"day"`` or ``"month"`` in UTC; None if the quota never resets.
        resets_at: When the current period ends.
        stored: Which of ``"cost"`` and ``"tokens"`` come from `set_quota` rather than from the configuration.
    """

    tenant: str
    cost: float | None
    tokens: int | None
    used: Usage
    period: str | None
    resets_at: datetime | None
    stored: tuple[str, ...] = ()


class ConfiguredQuota(msgspec.Struct, frozen=True):
    """What the configuration says about a tenant.

    Attributes:
        cap: Includes what the tenant inherits from ``*``. It may have nothing but a period.
        fixed: The units that the configuration sets for this very tenant. A stored quota cannot override them.
    """

    cap: Cap = Cap(period="month")
    fixed: tuple[str, ...] = ()

    def overridden_by(self, stored: Cap) -> tuple[str, ...]:
        """Return the units in which a stored quota takes effect."""
        return tuple(unit for unit in units_of(stored) if unit not in self.fixed)

    def under(self, stored: Cap) -> Cap:
        """Return the cap in effect for a tenant that has this stored quota."""
        units = self.overridden_by(stored)
        tokens = stored.tokens if TOKENS in units else self.cap.tokens
        nanocost = stored.nanocost if COST in units else self.cap.nanocost
        return Cap(tokens, nanocost, self.cap.period)


def units_of(cap: Cap) -> tuple[str, ...]:
    """Return the units that a cap limits."""
    return tuple(unit for unit, most in ((COST, cap.nanocost), (TOKENS, cap.tokens)) if most is not None)
