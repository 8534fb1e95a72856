"""Find running work that has taken much longer than is usual for its handler or workflow."""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from wsaios.config.sections.anomalies import OverdueConfig
from wsaios.kernel.ids import Prefix, encode
from wsaios.kernel.reports.views import about
from wsaios.monitoring.alerts.source import Condition
from wsaios.monitoring.anomalies.statistics import Baseline, Recent

_MEMORY: Final = 200
_SHORTEST_S: Final = 0.001


class Running(NamedTuple):
    """A task or a workflow run that has been running for `elapsed_s`."""

    subject: str
    kind: Prefix
    id: int
    elapsed_s: float


class Overdue:
    """Learns the logarithms of durations, since durations have a long tail."""

    def __init__(self, config: OverdueConfig) -> None:
        self._config = config
        self._usual = Recent(lambda: Baseline(_MEMORY))

    def succeeded(self, subject: str, duration_s: float) -> None:
        """Learn a duration. An overdue one counts as the limit, so that one incident does not hide the next."""
        usual = self._usual.use(subject)
        usual.add(math.log(max(_SHORTEST_S, min(duration_s, self._limit_s(usual)))))

    def check(self, running: Iterable[Running]) -> Iterator[Condition]:
        """Yield a condition for each subject that has overdue work."""
        by_subject: dict[str, list[Running]] = defaultdict(list)
        for running_work in running:
            by_subject[running_work.subject].append(running_work)
        for subject, work in by_subject.items():
            if (usual := self._usual.values.get(subject)) is None:
                continue
            limit_s = self._limit_s(usual)
            if late := [running_work for running_work in work if running_work.elapsed_s > limit_s]:
                worst = max(late, key=lambda running_work: running_work.elapsed_s)
                message = (
                    f"{encode(worst.id, worst.kind)} has been running for {about(worst.elapsed_s)}, "
                    f"and the usual time is {about(math.exp(usual.mean))}"
                )
                message += f"; {len(late):,} are overdue" if len(late) > 1 else ""
                yield Condition("overdue", subject, message, worst.elapsed_s, limit_s, self._config.degrades)

    def _limit_s(self, usual: Baseline) -> float:
        config = self._config
        if usual.count < config.warm_up:
            return math.inf
        # Capped, because exp overflows.
        exponent = min(usual.mean + max(config.sigmas * usual.sigma, math.log(config.factor)), 100)
        return max(config.min_s, math.exp(exponent))
