"""The measures of a change of leader, on PostgreSQL, etcd and Redis."""

from benchmarks.harness.figures import Baseline, Figure, Measure
from benchmarks.harness.targets import at_most

_FAULTS = {"killed": "SIGKILL", "silent": "SIGSTOP"}
"""The lock of a killed leader is free at once. A silent one, as after a power cut, must lose its lease."""


def failover_measures() -> list[Measure]:
    """List the measures."""
    allowed = Baseline("the lease plus 2 s", key="target_s")
    return [
        Measure(
            f"failover.{name}",
            "failover",
            (
                Figure(
                    "pause_s", f"time until work resumes after the leader is {name}", "s", allowed, target=at_most(1)
                ),
                Figure("target_s", allowed.label, "s", detail=True),
            ),
            {"signal": signal},
            postgres=True,
        )
        for name, signal in _FAULTS.items()
    ]
