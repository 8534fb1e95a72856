"""The measure of a remote lane on Ray."""

from benchmarks.harness.figures import Baseline, Figure, Measure
from benchmarks.harness.targets import at_least


def ray_measures(*, quick: bool) -> list[Measure]:
    """List the measure."""
    figures = (
        Figure(
            "per_s",
            "no-op tasks through a Ray lane",
            "/s",
            Baseline("plain Ray tasks", key="plain_per_s"),
            target=at_least(8),
        ),
        Figure("plain_per_s", "plain Ray tasks", "/s", detail=True),
    )
    return [Measure("ray.overhead", "ray_lane", figures, {"n": 500 if quick else 50_000})]
