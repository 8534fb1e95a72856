"""Warn about models that a tenant's cost quota cannot limit, because they have no price."""

from collections.abc import Iterable, Mapping

from wsaios.kernel.costs.usage import Cap
from wsaios.kernel.ports.log import Log
from wsaios.kernel.tasks.task import MODEL, HandlerSpec


class UnpricedModels:
    """Names each such model once, and again if it gets a price and then loses it."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._named: set[str] = set()

    def check(self, specs: Iterable[HandlerSpec], quotas: Mapping[str, Cap | None]) -> None:
        """Warn about those of `specs` that have no price, if any quota is about cost."""
        if not any(cap is not None and cap.nanocost is not None for cap in quotas.values()):
            self._named.clear()
            return
        for spec in specs:
            if not spec.unpriced:
                self._named.discard(spec.name)
            elif spec.name not in self._named:
                self._named.add(spec.name)
                self._log.warning(
                    "cost quotas do not limit a model that has no price",
                    model=spec.name.removeprefix(MODEL),
                    reason="set its price in wsaios.toml, or use a quota on tokens",
                )
