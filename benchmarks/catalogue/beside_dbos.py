"""The figures of the measures that compare this checkout and an earlier version with DBOS."""

from benchmarks.harness.figures import Baseline, Figure
from benchmarks.harness.targets import Target


def beside_dbos(key: str, label: str, unit: str, earlier: str, target: Target | None = None) -> tuple[Figure, ...]:
    """Return a figure and that of the version `earlier`, each divided by DBOS's, which follows as a detail."""
    dbos = Baseline("DBOS", key=f"dbos_{key}")
    return (
        Figure(key, label, unit, dbos, target=target),
        Figure(f"earlier_{key}", f"{earlier}: {label}", unit, dbos),
        Figure(dbos.key, f"DBOS: {label}", unit, detail=True),
    )


def beside_both_forms(
    key: str, label: str, unit: str, earlier: str, target: Target | None = None, sync_target: Target | None = None
) -> tuple[Figure, ...]:
    """Return the figures of `beside_dbos`, which uses asynchronous workflows, and the ratio to synchronous ones."""
    sync = Baseline("synchronous DBOS", key=f"sync_dbos_{key}")
    return (
        *beside_dbos(key, label, unit, earlier, target),
        Figure(key, f"{label}, beside {sync.label}", unit, sync, target=sync_target),
        Figure(sync.key, f"{sync.label}: {label}", unit, detail=True),
    )
