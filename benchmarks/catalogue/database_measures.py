"""The measures of a distant database, watchers, a long history and nightly runs."""

from typing import Final

from benchmarks.harness.figures import Baseline, Figure, Measure
from benchmarks.harness.targets import Target, at_most
from tests.compatibility.releases import COMMITS, PREVIOUS

LAST_RELEASE: Final = COMMITS[PREVIOUS]
_DELAY_MS: Final = 2
_DISTANT: Final = f"PostgreSQL {_DELAY_MS} ms away"
_DATABASES: Final = {"sqlite": "SQLite", "postgres": "PostgreSQL"}
_LISTS: Final = {"new_tenant_ms": "of a new tenant", "old_tenant_ms": "of an old tenant", "by_name_ms": "by name"}
_WRITERS: Final = {"batch": "a batch", "tenants": "50 tenants", "caller": "one caller"}


def database_measures(earlier: str, *, quick: bool) -> list[Measure]:
    """List the measures. `earlier` is the commit, or the folder of a checkout, that some of them compare with."""
    calls = 1 if quick else 9
    return [
        _distant_service(earlier, calls),
        _distant_dbos(calls),
        *(_watchers(database, 10 if quick else 500) for database in _DATABASES),
        *(_long_history(database, earlier, quick=quick) for database in _DATABASES),
        *(_nightly_table(database, earlier, quick=quick) for database in _DATABASES),
        _repeat_memory(earlier, 50 if quick else 100_000),
    ]


def _compared(
    key: str, label: str, unit: str, baseline_label: str, baseline_key: str, target: Target | None = None
) -> tuple[Figure, Figure]:
    """Return a figure, and its baseline as a detail."""
    return (
        Figure(key, label, unit, Baseline(baseline_label, key=baseline_key), target=target),
        Figure(baseline_key, f"its baseline: {baseline_label}", unit, detail=True),
    )


def _distant_service(earlier: str, calls: int) -> Measure:
    figures = (
        Figure("trips", "round trips to PostgreSQL for a commit", "", target=at_most(1)),
        Figure("earlier_trips", f"the same with {earlier}", "", detail=True),
        *_compared("chat_ms", f"{_DISTANT}: a chat", "ms", earlier, "earlier_chat_ms"),
        *_compared("run_ms", f"{_DISTANT}: a run of ten steps", "ms", earlier, "earlier_run_ms"),
        *_compared("task_ms", f"{_DISTANT}: a task over REST", "ms", earlier, "earlier_task_ms"),
        Figure("added_ms", "the delay that the proxy added for the services", "ms"),
    )
    size: dict[str, int | str] = {"earlier": earlier, "calls": calls, "delay_ms": _DELAY_MS}
    return Measure("database.distant", "distant_service", figures, size, repeats_itself=True)


def _distant_dbos(calls: int) -> Measure:
    figures = (
        *_compared("task_ms", f"{_DISTANT}: a task, submit → result", "ms", "DBOS", "dbos_task_ms"),
        *_compared("steps_ms", f"{_DISTANT}: ten durable steps", "ms", "DBOS", "dbos_steps_ms"),
        Figure("added_ms", "the delay that the proxy added for WSAIOS and DBOS", "ms"),
    )
    size: dict[str, int | str] = {"calls": calls, "delay_ms": _DELAY_MS}
    return Measure("database.dbos", "distant_dbos", figures, size, repeats_itself=True)


def _watchers(database: str, watchers: int) -> Measure:
    label = f"{_DATABASES[database]}: CPU time of a report in a watched run"
    figures = _compared("run_us", label, "µs", "in a watched task", "task_us", at_most(1))
    size: dict[str, int | str] = {"database": database, "watchers": watchers}
    return Measure(f"database.watchers.{database}", "watchers", figures, size, repeats_itself=True)


def _long_history(database: str, earlier: str, *, quick: bool) -> Measure:
    name = _DATABASES[database]
    cpu = f"{name}, aged: CPU time of"
    plain = Baseline("the plain list", key="plain_list_ms")
    figures = (
        Figure("tasks", f"{name}, aged: finished tasks", "tasks"),
        Figure("migration_s", f"{name}, aged: open and migrate the ledger of {earlier}", "s"),
        *(Figure(key, f"{cpu} a list {label}", "ms", plain, target=at_most(5)) for key, label in _LISTS.items()),
        Figure(plain.key, f"{cpu} {plain.label}", "ms", detail=True),
        *_compared("command_ms", f"{cpu} batch run, five rows", "ms", "young", "young_command_ms", at_most(1.2)),
        *_compared(
            "search_ms", f"{cpu} a later search for expired tasks", "ms", "the first", "first_search_ms", at_most(0.3)
        ),
        *_compared("round_ms", f"{cpu} a whole later round of pruning", "ms", "the first", "first_round_ms"),
        *(
            Figure(f"{ledger}_{kind}", f"{name}, {ledger}: CPU time of {label}", f"× {earlier}", target=at_most(1.05))
            for ledger in ("young", "aged")
            for kind, label in _WRITERS.items()
        ),
    )
    size: dict[str, int | str] = {"database": database, "earlier": earlier, "verify": int(quick)}
    size |= {"tasks": 2_000, "rows": 200, "turns": 1} if quick else {"tasks": 1_000_000, "rows": 2_000, "turns": 3}
    return Measure(f"database.history.{database}", "long_history", figures, size, repeats_itself=True)


def _nightly_table(database: str, earlier: str, *, quick: bool) -> Measure:
    name = _DATABASES[database]
    rows, nights, deleting_nights = (20, 5, 3) if quick else (2_700, 365, 30)
    ledger = f"{name}: the ledger after {deleting_nights} nights with --delete-earlier"
    figures = (
        Figure("entries", f"{name}, {nights} nights: entries in the index of answers", "entries"),
        Figure("migration_s", f"{name}, {nights} nights: open and migrate the ledger of {earlier}", "s"),
        *_compared(
            "aged_ms",
            f"{name}: CPU time of a repeat after {nights} nights",
            "ms",
            "after two",
            "young_ms",
            at_most(1.5),
        ),
        *_compared("last_mib", ledger, "MiB", "after two", "second_mib", at_most(1.3)),
    )
    size: dict[str, int | str] = {"database": database, "earlier": earlier, "rows": rows}
    size |= {"nights": nights, "deleting_nights": deleting_nights}
    return Measure(f"database.nights.{database}", "nightly_table", figures, size, repeats_itself=True)


def _repeat_memory(earlier: str, rows: int) -> Measure:
    figures = _compared("peak_mib", f"peak memory of a repeat of {rows:,} rows", "MiB", earlier, "earlier_peak_mib")
    size: dict[str, int | str] = {"client": "wsaios", "running": 500, "earlier": earlier, "rows": rows}
    return Measure("database.nights.memory", "repeat_memory", figures, size, repeats_itself=True)
