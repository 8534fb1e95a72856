"""The figures of the measures that compare this checkout and an earlier version with DBOS."""

from benchmarks.harness.figures import Baseline, Figure


def beside_dbos(key: str, label: str, unit: str, earlier: str) -> tuple[Figure, ...]:
    """Return a figure and that of the version `earlier`, each divided by DBOS's, which follows as a detail."""
    dbos = Baseline("DBOS", key=f"dbos_{key}")
    return (
        Figure(key, label, unit, dbos),
        Figure(f"earlier_{key}", f"{earlier}: {label}", unit, dbos),
        Figure(dbos.key, f"DBOS: {label}", unit, detail=True),
    )
