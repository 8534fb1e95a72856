"""The list of what needs an operator, which ``wsaios doctor`` and the dashboard's overview both show."""

import shlex
from typing import Final, Literal

import msgspec

from wsaios.kernel.costs.usage import Cap
from wsaios.kernel.reports.views import moment

SPENT_QUOTAS: Final = "spent_quotas"
"""The collection of records that holds each `SpentQuota` as JSON, under its tenant's name, until its period ends."""
RAISE_QUOTA: Final = "raise the tenant's quota under [access.quotas] in wsaios.toml"


class AttentionItem(msgspec.Struct, frozen=True):
    """Something that needs an operator.

    Attributes:
        kind: What it is about, such as ``quota``; see `attention_kinds`. Later releases may add kinds.
        what: What is affected, as a message.
        remedy: How to deal with it. Commands are in backticks.
        subject: The name of the tenant, trigger, handler, model, worker or Kafka table, if it is about one.
        work: The ids of the tasks, batches and runs that it names.
        severity: ``wrong`` makes ``wsaios doctor`` exit with 1. A ``hint`` may be intended, or may pass.
    """

    kind: str
    what: str
    remedy: str
    subject: str = ""
    work: list[str] = []
    severity: Literal["wrong", "hint"] = "hint"


class SpentQuota(msgspec.Struct, frozen=True):
    """A tenant's quota that is used up.

    Attributes:
        until_us: The end of its period, or None if it has no period.
        stored: The units that come from ``set_quota``.
    """

    tenant: str
    quota: Cap
    unit: Literal["tokens", "cost"]
    until_us: int | None
    stored: tuple[str, ...] = ()

    @property
    def what(self) -> str:
        """The message that says so."""
        return f"the quota of tenant {self.tenant!r} on {self.unit} is used up"

    @property
    def until(self) -> str:
        """When the quota resets, as text. It is empty if it never does."""
        return "" if self.until_us is None else f"{moment(self.until_us):%Y-%m-%d %H:%M} UTC"

    @property
    def waiting(self) -> str:
        """Why a task of this tenant waits."""
        waiting = f"{self.what}; it waits for a higher quota"
        return f"{waiting}, or until {self.until}" if self.until else waiting

    @property
    def remedy(self) -> str:
        """How to let the tenant's work continue before the quota resets."""
        if self.unit in self.stored:
            # The command replaces the whole stored quota, so it names each unit.
            amounts = [word for unit in self.stored for word in (f"--{unit}", "NUMBER")]
            tenant = ["--", self.tenant] if self.tenant.startswith("-") else [self.tenant]
            return f"raise the tenant's quota with `{shlex.join(['wsaios', 'limit', 'set-quota', *amounts, *tenant])}`"
        return f"{RAISE_QUOTA}, and run `wsaios config apply`"

    def has_reset(self, now_us: int) -> bool:
        """Return whether its period has ended."""
        return self.until_us is not None and self.until_us <= now_us
