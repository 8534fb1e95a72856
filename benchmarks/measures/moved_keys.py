"""Count the keys that consistent hashing moves when a worker joins."""

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from wsaios.engines.remote.balancer import Balancer
from wsaios.engines.remote.capacity import Capacity
from wsaios.engines.remote.messages import Registration
from wsaios.kernel.ports.engine import Work


def measure(job: Job) -> Values:
    """Place `n` keys on eight workers and then on nine."""
    balancer, workers = Balancer("consistent_hash"), [Capacity(f"worker-{n}", Registration(1, {})) for n in range(9)]
    calls = [Work("handler", "remote", [], key=f"key-{n}") for n in range(job.number("n"))]
    moved = sum(next(balancer.choices(it, workers[:8])) is not next(balancer.choices(it, workers)) for it in calls)
    return {"moved_percent": [100 * moved / len(calls)]}
