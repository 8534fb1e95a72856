"""Lengthen the default MLFQ quanta for a trace whose replay would otherwise take minutes."""

from typing import Final

import msgspec

from wsaios.kernel.policy import Mlfq, Ordering
from wsaios.simulation.trace import Trace

MAX_TURNS: Final = 100_000
"""The number of quanta up to which a trace is replayed with the defaults. Each costs one step of the core."""


def with_longer_quanta(ordering: Ordering, trace: Trace) -> Ordering:
    """Multiply an MLFQ's quanta, and its default boost interval, by a power of ten if the trace needs too many."""
    policy = ordering.policy
    if not isinstance(policy, Mlfq):
        return ordering
    turns = sum(job.service_us for job in trace.jobs) // policy.quantum_us(len(policy.quanta_ms))
    # Any policy takes a few steps for each request.
    most = max(MAX_TURNS, 2 * len(trace.jobs))
    if turns <= most:
        return ordering
    factor = 10
    while turns > factor * most:
        factor *= 10
    boost_s = policy.boost_s * factor if policy.boost_s == Mlfq().boost_s else policy.boost_s
    return msgspec.structs.replace(
        ordering, policy=Mlfq(tuple(quantum_ms * factor for quantum_ms in policy.quanta_ms), boost_s)
    )
