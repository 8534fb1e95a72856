"""The measures that count function calls."""

from benchmarks.harness.figures import Figure, Measure
from benchmarks.harness.targets import Target, at_most


def call_measures(*, quick: bool) -> list[Measure]:
    """List the measures."""
    row: dict[str, int | str] = {"client": "wsaios", "running": 500}
    task: dict[str, int | str] = {"handler": "coroutine", "how": "as_completed", "loop": "uvloop", "slots": 0}
    return [
        _calls("row", "a plain prompt of wsaios batch run", 100 if quick else 1_000, row, at_most(800)),
        _calls("task", "a no-op task", 1_000 if quick else 10_000, task),
        _calls("token", "a streamed token", 40 if quick else 400, {"streams": 4}),
    ]


def _calls(unit: str, label: str, few: int, settings: dict[str, int | str], target: Target | None = None) -> Measure:
    figures = (Figure("calls", f"function calls for {label}", "calls", target=target),)
    size: dict[str, int | str] = {**settings, "unit": unit, "few": few, "many": 4 * few}
    # Counting is slow, so it runs once.
    return Measure(f"calls.{unit}", "calls", figures, size, durable=False, repeats_itself=True)
