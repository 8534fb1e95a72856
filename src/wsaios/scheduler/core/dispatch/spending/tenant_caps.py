"""Decide which cap a tenant has, from the configuration and from the quotas that are stored in the ledger."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

import msgspec

from wsaios.kernel.costs.quota import CONFIGURED_QUOTAS, STORED_QUOTAS, ConfiguredQuota, decode_cap, units_of
from wsaios.kernel.costs.usage import Cap
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.events import SetQuotas
from wsaios.kernel.ports.ledger import QueryResult, RecordsBetween
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.limit import EACH
from wsaios.scheduler.core.state.task_table import TaskTable

_HAS_STORED: Final = ("stored_quotas", "exist")
"""The fact that a quota has been stored. Without it, a new core need not wait for a query."""
_MAX_RECORDS: Final = (1 << 31) - 1
_AFTER_ALL_NAMES: Final = "\U0010ffff"
_UNCONFIGURED: Final = ConfiguredQuota()


class TenantCaps:
    """Looks up a tenant's cap in constant time.

    Stored quotas are records rather than facts, so that a client's temporary core need not load them all.

    Attributes:
        any: Whether any tenant may have a cap.
        is_loading: Whether the stored quotas are still unknown, so that no task may start.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._caps: Mapping[str, Cap | None] = {}
        self._configured: dict[str, ConfiguredQuota] = {}
        self._stored: dict[str, Cap] = {}
        self._stored_in_effect: dict[str, Cap] = {}
        self._has_stored = False
        self.any = False
        self.is_loading = False

    def recover(
        self, facts: Iterable[tuple[str, str, Any]], *, starts_tasks: bool, on_loaded: Callable[[], None]
    ) -> None:
        """Load what the last scheduler had configured and, if they are needed, ask for the stored quotas."""
        for component, key, value in facts:
            if component == CONFIGURED_QUOTAS:
                self._configured[key] = msgspec.convert(value, ConfiguredQuota)
            elif (component, key) == _HAS_STORED:
                self._has_stored = True
        if self._has_stored and starts_tasks:
            self.any = self.is_loading = True
            query = RecordsBetween(STORED_QUOTAS, "", _AFTER_ALL_NAMES, _MAX_RECORDS, descending=False, now_us=0)
            self._table.ask(query, partial(self._loaded, on_loaded))

    def of(self, tenant: str) -> Cap | None:
        """Return a tenant's cap, if it has one."""
        return self._stored_in_effect.get(tenant) or self._caps.get(tenant, self._caps.get(EACH))

    def stored_units(self, tenant: str) -> tuple[str, ...]:
        """Return the units in which a tenant's cap comes from a stored quota."""
        return self._configured_for(tenant).overridden_by(self._stored[tenant]) if tenant in self._stored else ()

    def configure(self, event: SetQuotas) -> list[tuple[str, str, Any]]:
        """Replace the configured quotas. Return the facts that have changed, which the caller must store."""
        before = self._configured
        self._caps = event.quotas
        self._configured = {
            tenant: ConfiguredQuota(cap, units_of(cap)) if cap else _UNCONFIGURED
            for tenant, cap in event.quotas.items()
        }
        for tenant, quota in event.from_file.items():
            # A tenant that the file gives no amounts may still come under a ``*`` from the code.
            if tenant in event.quotas or EACH not in event.quotas:
                self._configured[tenant] = quota
        changed = [tenant for tenant in before | self._configured if before.get(tenant) != self._configured.get(tenant)]
        if changed:
            self._apply_stored()
        self._update_any()
        return [(CONFIGURED_QUOTAS, tenant, msgspec.to_builtins(self._configured.get(tenant))) for tenant in changed]

    def store(self, tenant: str, cap: Cap | None) -> None:
        """Replace a tenant's stored quota, or remove it.

        Raises:
            InvalidInput: the configuration sets one of its units for this tenant. Nothing has changed.
        """
        commit = self._table.commit
        if cap is None:
            self._stored.pop(tenant, None)
            self._stored_in_effect.pop(tenant, None)
        else:
            if unit := self._fixed_unit(tenant, cap):
                reason = f"the configuration already sets it for the tenant {tenant!r}"
                raise InvalidInput(unit, f"{reason}; change or remove it there, under [access.quotas] in wsaios.toml")
            self._stored[tenant] = cap
            self._stored_in_effect[tenant] = self._configured_for(tenant).under(cap)
            if not self._has_stored:
                self._has_stored = True
                commit.facts.append((*_HAS_STORED, True))
        commit.records.append(RecordChange(STORED_QUOTAS, tenant, None if cap is None else msgspec.json.encode(cap)))
        self._update_any()

    def _loaded(self, on_loaded: Callable[[], None], answer: QueryResult) -> None:
        self._stored = {record.key: decode_cap(record.value) for record in answer.records}
        self.is_loading = False
        self._apply_stored()
        self._update_any()
        on_loaded()

    def _apply_stored(self) -> None:
        for tenant, cap in self._stored.items():
            self._stored_in_effect[tenant] = self._configured_for(tenant).under(cap)
            if unit := self._fixed_unit(tenant, cap):
                self._table.warn(
                    "the configuration overrides a quota that was stored with set_quota",
                    tenant=tenant,
                    unit=unit,
                    remedy="remove it from [access.quotas] in wsaios.toml, or run `wsaios limit remove-quota`",
                )

    def _update_any(self) -> None:
        self.any = bool(self._caps or self._stored or self.is_loading)

    def _configured_for(self, tenant: str) -> ConfiguredQuota:
        return self._configured.get(tenant) or ConfiguredQuota(self._configured.get(EACH, _UNCONFIGURED).cap)

    def _fixed_unit(self, tenant: str, cap: Cap) -> str | None:
        """Return a unit of `cap` that the configuration sets for this very tenant, if there is one."""
        fixed = self._configured.get(tenant, _UNCONFIGURED).fixed
        return next((unit for unit in units_of(cap) if unit in fixed), None) if fixed else None
