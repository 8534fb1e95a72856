"""The systems to compare, each configured as its documentation recommends (see benchmarks/README.md)."""

from typing import Final, Literal

import msgspec

Setting = int | str
ServerKind = Literal["", "postgres", "redis"]

IN_PROCESS: Final = "in one process"
ACROSS: Final = "separate client and worker"


class System(msgspec.Struct, frozen=True):
    """One row of the comparison: how to run a system, and with how many tasks (`n`).

    `module` names its client in `benchmarks.peers`, which receives `config`. `before` (run once) and `worker` (started
    `workers` times) are commands in its virtual environment. In-process WSAIOS rows set `measure` instead: the
    parameters of the throughput measure. `server` holds the store; if it is empty, the store is a file. `compared_to`
    names the WSAIOS row for this peer's ratio, which has the same number of callers.
    """

    name: str
    group: str
    how: str
    n: int
    server: ServerKind = ""
    module: str = ""
    before: tuple[str, ...] = ()
    worker: tuple[str, ...] = ()
    workers: int = 1
    config: dict[str, Setting] = msgspec.field(default_factory=dict)
    measure: dict[str, Setting] = msgspec.field(default_factory=dict)
    durability: str = ""
    compared_to: str = ""

    @property
    def ours(self) -> bool:
        """Whether this is a WSAIOS row, which runs in the project's own environment."""
        return self.name.startswith("wsaios")


CALLERS: Final = 1_000
CELERY_WORKER: Final = ("celery", "-A", "benchmarks.peers.celery_app", "worker", "-c", "2", "-l", "ERROR")
CELERY_PREFETCH: Final = 64
_PROCRASTINATE_CALLERS: Final = 11
_DBOS_CALLERS: Final = 16
_ONE: Final = "1 caller"
_CALLERS: Final = f"{CALLERS:,} callers"
_MANY: Final = "one batch, batch.wait"


def systems(*, quick: bool = False) -> list[System]:
    """List every row in running order. `quick` selects small sizes for a smoke test."""
    rows = [*_ours(), *_peers()]
    return [_small(row) for row in rows] if quick else rows


def chosen(rows: list[System], only: list[str]) -> list[System]:
    """Select rows by name or name prefix. ``"peers"`` or an empty list selects all."""
    if not only or "peers" in only:
        return rows
    return [
        row for row in rows if any(row.name == word or row.name.startswith((f"{word}-", f"{word}.")) for word in only)
    ]


def _small(row: System) -> System:
    few = 400
    config = {**row.config, **({"callers": 50} if "callers" in row.config else {})}
    measure = {**row.measure, **({"callers": 50} if row.measure.get("callers") else {})}
    return msgspec.structs.replace(row, n=few, config=config, measure=measure)


def _ours() -> list[System]:
    sqlite: ServerKind = ""
    postgres: ServerKind = "postgres"
    rows = [
        *_embedded("wsaios-sqlite", sqlite, "SQLite, WAL, synchronous=FULL", (60_000, 200_000)),
        *_embedded("wsaios-postgres", postgres, "PostgreSQL, synchronous_commit on", (20_000, 60_000)),
        *_with_client("wsaios-sqlite", sqlite),
        *_with_client("wsaios-postgres", postgres),
    ]
    by_name = {row.name: row for row in rows}
    return [
        *rows,
        _with_few_callers(by_name["wsaios-postgres.in-process-callers"], _DBOS_CALLERS),
        _with_few_callers(by_name["wsaios-postgres.client-callers"], _PROCRASTINATE_CALLERS),
    ]


def _with_few_callers(row: System, callers: int) -> System:
    """Return a variant of a row with as many callers as a peer has."""
    return msgspec.structs.replace(
        row,
        name=row.name.replace("-callers", "-few"),
        how=f"{callers} callers",
        n=10_000,
        config={**row.config, "callers": callers} if row.config else {},
        measure={**row.measure, "callers": callers} if row.measure else {},
    )


def _embedded(name: str, server: ServerKind, durability: str, sizes: tuple[int, int]) -> list[System]:
    size: dict[str, Setting] = {"handler": "coroutine", "loop": "uvloop", "slots": 0}
    single, many = sizes
    return [
        System(
            f"{name}.in-process-callers",
            IN_PROCESS,
            _CALLERS,
            single,
            server,
            measure={**size, "how": "single", "callers": CALLERS},
            durability=durability,
        ),
        System(
            f"{name}.in-process-many",
            IN_PROCESS,
            _MANY,
            many,
            server,
            measure={**size, "how": "wait", "callers": 0},
            durability=durability,
        ),
    ]


def _with_client(name: str, server: ServerKind) -> list[System]:
    return [
        System(
            f"{name}.client-{how}",
            ACROSS,
            label,
            n,
            server,
            "wsaios_app",
            worker=("python", "-m", "benchmarks.peers.wsaios_app", "work"),
            config={"how": how, "callers": CALLERS},
        )
        for how, label, n in (("one", _ONE, 4_000), ("callers", _CALLERS, 20_000), ("many", _MANY, 60_000))
    ]


def _peers() -> list[System]:
    huey = ("huey_consumer", "benchmarks.peers.huey_app.huey", "-k", "process", "-w", "2", "-q")
    # On SQLite an idle worker is not notified; it polls.
    polling = (*huey, "-d", "0.01", "-m", "0.05")
    procrastinate = ("procrastinate", "--log-level", "error", "-a", "benchmarks.peers.procrastinate_app.app")
    # With LISTEN, the server would notify every worker of every job.
    work = (*procrastinate, "worker", "--concurrency", "10", "--no-listen-notify", "-p", "0.05")
    schema = (*procrastinate, "schema", "--apply")
    one = "wsaios-sqlite.client-one"
    return [
        System("huey-sqlite", ACROSS, _ONE, 4_000, module="huey_app", worker=polling, compared_to=one),
        System("huey-redis", ACROSS, _ONE, 10_000, "redis", "huey_app", worker=huey, compared_to=one),
        System(
            "dramatiq",
            ACROSS,
            _ONE,
            10_000,
            "redis",
            "dramatiq_app",
            worker=("dramatiq", "benchmarks.peers.dramatiq_app", "-p", "2", "-t", "8"),
            compared_to=one,
        ),
        System(
            "celery",
            ACROSS,
            _ONE,
            4_000,
            "redis",
            "celery_app",
            worker=CELERY_WORKER,
            config={"prefetch": CELERY_PREFETCH},
            compared_to=one,
        ),
        System(
            "procrastinate",
            ACROSS,
            f"{_PROCRASTINATE_CALLERS} callers",
            4_000,
            "postgres",
            "procrastinate_app",
            schema,
            work,
            2,
            {"pool": _PROCRASTINATE_CALLERS},
            compared_to="wsaios-postgres.client-few",
        ),
        System(
            "procrastinate.many",
            ACROSS,
            "1,000 tasks per call",
            4_000,
            "postgres",
            "procrastinate_app",
            schema,
            work,
            2,
            {"pool": _PROCRASTINATE_CALLERS, "many": 1},
            compared_to="wsaios-postgres.client-many",
        ),
        System(
            "dbos",
            IN_PROCESS,
            f"{_DBOS_CALLERS} callers",
            4_000,
            "postgres",
            "dbos_app",
            config={"callers": _DBOS_CALLERS},
            compared_to="wsaios-postgres.in-process-few",
        ),
    ]
