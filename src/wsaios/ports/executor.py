"""The executor as the hub sees it: windows of shards, timers, slots.

The component behind it is put in by `assemble`.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, Protocol

from wsaios.kernel.limit import Held, Limit
from wsaios.kernel.policy import Ordering
from wsaios.kernel.task import Body, Effective, HandlerSpec, LaneKind, LaneSpec, Shard, Task
from wsaios.ports.ledger import Rows
from wsaios.ports.limiters import Gates

Ref = tuple[int, int]


class Span(NamedTuple):
    """How long a window goes on being the best one: up to (key, id) `until` (None: its end), and for `most` tasks."""

    until: tuple[int, int] | None
    most: int | None


class Window(Protocol):
    """The best ready tasks of one shard, in memory; `shard` as its handler has it run.

    `parked` says why it gives none now, `bound` up to where it is whole.
    """

    shard: Shard
    lane: str
    parked: str
    complete: bool
    asked: bool
    bound: tuple[int, int]
    missed: tuple[int, int] | None
    queued: tuple[int, int] | None

    def __len__(self) -> int:
        """Rows in memory."""

    def covers(self, task: Task) -> bool:
        """Whether a ready task of this shard belongs into memory."""

    def add(self, task: Task, was: int | None = None) -> bool:
        """Take a task in when it belongs into memory; `was` is the key under which it stood here until now."""

    def miss(self, task: Task) -> None:
        """An answer that is on its way does not know what has become of this task."""

    def place(self) -> tuple[int, int] | None:
        """(key, id) of the best task, or what an unknown one must come after; None: there is none."""

    def head(self) -> Task | None:
        """The best one in memory."""

    def take(
        self, most: int, now_us: int, *, lasting: bool = False, admits: Callable[[Task], bool] | None = None
    ) -> list[Task]:
        """Remove up to `most` tasks from the front: with the options of the first, or those that it `admits`.

        After the first none whose time to expire has come; `lasting`: none that has such a time, or was in flight at a
        death of its owner.
        """

    def run(self, most: int, until: tuple[int, int] | None, now_us: int, *, lasting: bool = False) -> list[Task]:
        """Remove up to `most` tasks from the front that come before `until`; none whose time to expire has come.

        `lasting`: only while they have the options of the first, no time to expire, and were in flight at no death.
        """

    def ready(self, most: int) -> int:
        """How many stand at the front, counted up to `most`."""

    def __iter__(self) -> Iterator[tuple[int, int]]:
        """(key, id) of those in memory, the best first."""

    def oldest_us(self, most: int) -> int:
        """Since when the longest waiting of the first `most` is ready."""

    def extend(self, tasks: Iterable[Task], bound: tuple[int, int] | None) -> None:
        """Take more rows from the ledger; None: there are no others."""

    def trim(self, room: int) -> list[Task]:
        """Give up what is too far back."""

    def thirsty(self, room: int) -> bool:
        """Whether the ledger should be asked for more."""


class Timer(Protocol):
    """Tasks by one of their times: the nearest in memory."""

    asked: bool
    bound: tuple[int, int]
    refill: int

    def add(self, task: Task) -> None:
        """Take a task in when it belongs into memory."""

    def leave(self, task: Task) -> None:
        """It no longer waits."""

    def extend(self, tasks: Iterable[Task], bound: tuple[int, int] | None) -> None:
        """Take more from the ledger; None: there are no others."""

    def of_shard(self, number: int) -> Iterator[Task]:
        """Those of a shard that are in memory."""

    def reset(self) -> list[Task]:
        """Read everything anew; returns what is no longer kept for its time."""

    def due(self, now_us: int, most: int) -> Iterator[Task]:
        """Remove and yield those whose time has come."""

    def next_us(self) -> int | None:
        """When something is due next."""

    def trim(self) -> list[Task]:
        """Give up what is too far away."""

    def thirsty(self) -> bool:
        """Whether the ledger should be asked for more."""


AWAITS: Final = 1
"""Why a call stands aside: it awaits other tasks."""
RESTS: Final = 2
"""Why a call stands aside: it stopped at a checkpoint."""
HANGS: Final = 4
"""Why a call stands aside: it outlived its time, and another worker serves its slot."""


class Turn:
    """What is known of a call that may give its slot away.

    The place from which it goes on, in which class of work and in whose turn, how often it used up its time, and since
    when it is asked to make room.
    """

    __slots__ = ("asked_us", "grade", "key", "level", "tenant")

    def __init__(self, key: int, grade: int, tenant: str) -> None:
        self.key = key
        self.grade = grade
        self.tenant = tenant
        self.level = 0
        self.asked_us: int | None = None


class Rest(NamedTuple):
    """A call that stopped at a checkpoint, with the place from which it goes on."""

    key: int
    task: int
    ref: tuple[int, int]

    @property
    def place(self) -> tuple[int, int]:
        """(key, id), as that of a task."""
        return self.key, self.task


class Claim(NamedTuple):
    """What takes the next slot of a lane: its class of work and its place; `goes_on`: a call that had stopped."""

    grade: int
    key: int
    goes_on: bool


class Resting(Protocol):
    """Calls that stopped at a checkpoint."""

    def __len__(self) -> int:
        """How many there are."""

    def __contains__(self, ref: Ref) -> bool:
        """Whether a call rests."""

    def leave(self, ref: Ref) -> bool:
        """A call rests no longer; whether it did."""

    def lanes(self) -> list[str]:
        """Those in which some call rests."""

    def best(self, lane: str, room: Callable[[int], int] | None = None) -> Rest | None:
        """The one that goes on next; `room` says how many slots a class may take now."""

    def refs(self) -> list[Ref]:
        """All that rest."""


class Seat(Protocol):
    """One slot that is taken, by `refs` as they sat down; `turn` is kept of those that may give it away.

    A call that rests or is asked to is known by the first of them, whether that still counts or not.

    It was taken for `used_us`, and since `since_us`; while the call is `away`, it is free since then. Of a call that
    was handed out `ahead`, before there was a slot for it, nobody knows when it began.
    """

    ahead: bool
    key: str
    refs: Sequence[Ref]
    size: int
    lane: str
    shard: Shard
    away: int
    since_us: int
    used_us: int
    turn: Turn | None
    spent: dict[str, int] | None

    def ran(self, now_us: int, ran_us: int | None) -> int:
        """How long the call has run in its slot until now, µs; `ran_us` as in `Ended`."""


class Lent(Protocol):
    """How many short calls may wait in a lane beyond its slots."""

    def lend(self, lane: str, handler: str, rows: int) -> None:
        """From now on so many rows of this handler."""

    def rows(self, lane: str, handler: str) -> int:
        """How many of this handler."""

    def most(self, lane: str) -> int:
        """The most of any handler."""

    def all(self) -> Iterable[tuple[str, str, int]]:
        """Lane, handler and rows."""


class Queues(Protocol):
    """Who waits for a limit; `heeds` says whether a window may start as far as people have a say.

    `moved`: something started under a limit, or could not for another reason, and others that wait for it may be next.
    """

    moved: bool
    heeds: Callable[[Window], bool]

    def rows(self, window: Window, spec: HandlerSpec, now_us: int) -> int:
        """How many of the tasks at the front may start now; 0: it must wait, and is in line for that.

        NEVER: the first asks for more than there is.
        """

    def never(self, task: Task, shard: Shard, lane: str) -> str:
        """Why a task of the shard can never start; "": it can."""

    def fits(self, shard: Shard, lane: str, options: Effective, now_us: int, *, after: Collection["Seat"] = ()) -> bool:
        """Whether a task that stands in no window may start; `after`: as soon as these calls have ended."""

    def started(self, window: Window) -> None:
        """Some of a window started, or it may be under other limits now."""

    def claim(self, window: Window, now_us: int) -> None:
        """A process ends for the first task of this window: what that needs of limits is left to it from now on."""

    def left(self, number: int) -> None:
        """Another task may be the first of this shard, or it waits for something else than a limit."""

    def wake(self, now_us: int) -> list[Window]:
        """The windows that may have something to start since some of a limit is free, best first."""

    def rest(self, now_us: int) -> None:
        """Nothing more starts in this step."""

    def next_us(self) -> int | None:
        """When time frees something that is waited for."""

    def lacks(self, window: Window, now_us: int) -> object | None:
        """The limit of which a window waits for something that calls give back when they end; None: for none."""

    def why(self, window: Window, now_us: int) -> Held | None:
        """For which limit a window waits; None: it does not."""


class Slots(Protocol):
    """Who sits where; `reserved` are the lanes that keep slots for classes of work."""

    reserved: dict[str, list[int]]

    @property
    def gates(self) -> Gates:
        """The limits, of which who sits holds something."""

    def slots(self, lane: str) -> int:
        """How many slots a lane has."""

    def free(self, lane: str, lent: int = 0) -> int:
        """How many of them are free, if there were `lent` more."""

    def taken(self) -> int:
        """How many are taken over all lanes; not those of calls that stand aside."""

    def key_taken(self, key: str) -> int:
        """How many attempts run under a concurrency key."""

    def key_room(self, key: str, limit: int) -> int:
        """How many more may run under a concurrency key: the smallest limit counts, of those that run and this one."""

    def room(self, lane: str, grade: int) -> int:
        """How many free slots a class of work may take."""

    def take(self, lane: str, shard: Shard, refs: list[Ref], options: Effective, now_us: int) -> None:
        """One slot for these attempts of a shard, and what they hold of limits."""

    def seat(self, ref: Ref) -> Seat | None:
        """Where an attempt sits."""

    def leave(self, ref: Ref, now_us: int | None, ran_us: int | None = None) -> Seat | None:
        """It leaves; its seat the first time, None afterwards.

        `now_us` None: it never came to its engine. `ran_us` as in `Ended`.
        """

    def stand(self, ref: Ref, *, aside: bool, now_us: int, why: int = AWAITS) -> None:
        """The call of an attempt stands aside, its slot being free meanwhile, or comes back."""

    def inherit(self, old: "Slots") -> None:
        """Take over who sits, not how many may."""

    def __iter__(self) -> Iterator[Ref]:
        """Every attempt that sits."""


class Line(Protocol):
    """What may start in a lane."""

    def others(self) -> Iterator[int]:
        """The shards that what was just chosen was compared with, and that hide better ones if they cannot start."""


class Shelf(Protocol):
    """The windows of all shards, and which of them the policy starts next.

    `queue_slots`: so many slots of a lane are more than it has workers, and who takes one of them waits.
    """

    handlers: dict[str, HandlerSpec]
    kinds: dict[str, LaneKind]
    queue_slots: dict[str, int]

    @property
    def windows(self) -> Mapping[int, Window]:
        """Windows by shard."""

    @property
    def lanes(self) -> Mapping[str, Line]:
        """The lanes there are."""

    def touch(self, window: Window) -> None:
        """Have a window looked at when the step ends."""

    def touched(self) -> list[Window]:
        """The windows to look at, once."""

    def lanes_awake(self) -> list[str]:
        """The lanes with a window that may have something to start."""

    def choose(self, lane: str) -> Window | None:
        """The window whose head the policy starts next in a lane."""

    def span(self, lane: str, handler: str) -> Span:
        """How far the window just chosen, of that handler, would be chosen again and again."""

    def open(self, shard: Shard, *, complete: bool) -> Window:
        """The window of a shard, made when there is none."""

    def drop(self, window: Window) -> None:
        """Forget a window."""

    def awake(self, window: Window) -> None:
        """A window may have something to start."""

    def unpark(self, window: Window) -> None:
        """Let a parked window be looked at again."""

    def settle(self, *windows: Window) -> None:
        """Find the lane and the concurrency key of windows."""

    def room(self) -> int:
        """How many rows of one shard may be in memory."""


class Yields(Protocol):
    """Calls that gave their slots away at a checkpoint; `rested`: one did since that was last looked at.

    `lifted` are those that stand higher than by themselves, with their own places.
    """

    rested: bool
    lifted: dict[Ref, int]

    def rest(self, ref: Ref, task: Task, shard: Shard, now_us: int, *, used_up: bool) -> None:
        """A running call stopped at a checkpoint: its slot is free, and it stands in line for another one.

        `task` is the first that it still runs for.
        """

    def returns(self, lane: str) -> Rest | None:
        """The call that goes on next in a lane, if it comes before all that has not begun."""

    def within(self, lane: str, span: Span) -> Span:
        """A span that ends no later than where a call goes on that stopped at a checkpoint."""

    def claim(self, lane: str, window: Window) -> Claim:
        """What takes the next slot of this lane: a call that stopped, or what is first in this window."""

    def goes_on(self, ref: Ref, now_us: int) -> int | None:
        """A call that rested takes a slot; for how long until it yields again, µs."""

    def renew(self, ref: Ref, key: int) -> None:
        """Give a running call another place from which it may go on, at the top level."""

    def lift(self, ref: Ref, key: int, grade: int, tenant: str) -> None:
        """Have a call go on from the place, in the class and in the turn of a better task, until it is let down."""

    def let_down(self, ref: Ref) -> None:
        """A call that was lifted has its own place again."""

    def inherit(self, old: "Yields") -> None:
        """Take over which calls stand in line: by the ordering of now."""

    def quantum_us(self, level: int = 0) -> int | None:
        """How long a call of a level runs until it yields; None: until it is asked to."""


class Evictions(Protocol):
    """Calls that must give their slots to better work of a higher class; `preemptible` are those that may have to."""

    preemptible: dict[str, dict[Ref, None]]

    def inherit(self, old: "Evictions") -> None:
        """Take over which calls may have to make room."""

    @property
    def any(self) -> bool:
        """Whether some handler's calls may have to give their slots away."""

    def add(self, lane: str, ref: Ref, key: int) -> None:
        """A call began that may have to give its slot to work of a higher class."""

    def begin(self) -> None:
        """Look at all lanes anew."""

    def next_us(self) -> int | None:
        """When another call is to be asked, where one that was asked did not react; None: never."""

    def waiting(self, lane: str, now_us: int) -> Iterator[Window]:
        """The windows of a lane in which calls may have to give their slots away, best first."""

    def victims(self, lane: str, window: Window, ahead: int, calls: int, now_us: int) -> tuple[list[Ref], bool]:
        """Calls of lower classes that must give their slots to so many better ones at the front of this window.

        There are slots for those `ahead` of them. And whether these are enough. `waiting` has to give the window.
        """

    def displaced(self, now_us: int) -> tuple[Window, list[tuple[str, Ref]]] | None:
        """A window that waits for a limit, and the processes of lower classes, with their lanes, that end for it."""


class Forecast(Protocol):
    """What of other tenants starts before a task, where tenants take turns; and when its limits let it start."""

    def under(self, name: str, options: Effective, handler: str, ahead: tuple[int, int], now_us: int) -> float | None:
        """In how many µs a limit lets a task start behind so many (tasks, calls) like it; None: nobody knows."""

    def keyed(self, key: str, options: Effective, handler: str, ahead: tuple[int, int], now_us: int) -> float | None:
        """The same of a concurrency key."""

    def others_before(
        self,
        lane: str,
        shard: Shard,
        place: tuple[int, int],
        own: int,
        windows: Iterable[Window],
        rests: Mapping[str, int],
    ) -> tuple[int, list[Rows]]:
        """So many, and those that the ledger has to count.

        `own` tasks of the same tenant stand before it. Of the others those of these windows count, and so many calls
        of each tenant that wait to go on.
        """


class Executor(Shelf, Protocol):
    """The ready, the waiting-for-a-time and the running, as far as they are in memory."""

    suspects: dict[int, Task]
    ordering: Ordering

    @property
    def slots(self) -> Slots:
        """Slots and concurrency keys."""

    @property
    def lent(self) -> Lent:
        """What may wait beyond the slots."""

    @property
    def due(self) -> Timer:
        """Tasks that wait for a time."""

    @property
    def expiring(self) -> Timer:
        """Tasks that expire when they have not started."""

    @property
    def queues(self) -> Queues:
        """Who waits for a limit."""

    def lane(self, spec: LaneSpec) -> None:
        """Add a lane, or change how many slots it has."""

    def lane_us(self, lane: str, handler: str = "") -> float | None:
        """How long a call in the lane has held its slot lately, of this handler if one has; None: none has ended."""

    def run_us(self, handler: str) -> int:
        """How long a call of the handler has taken lately; 0: none has ended."""

    @property
    def resting(self) -> Resting:
        """Calls that stopped at a checkpoint."""

    @property
    def yields(self) -> Yields:
        """Calls that gave their slots away at a checkpoint."""

    @property
    def forecast(self) -> Forecast:
        """What starts before a task where tenants take turns."""

    @property
    def evictions(self) -> Evictions:
        """Calls that must give their slots to better work."""

    def limit(self, limits: Iterable[Limit]) -> None:
        """Have these limits from now on; one that bounds nothing removes the one of its name."""

    def order(self, ordering: Ordering) -> None:
        """Give places by another policy from now on, and let tenants share or not."""

    def move(self, task: Task, shard: Shard, key: int) -> None:
        """Give a live task of the shard another place."""

    def place(self, shard: Shard, body: Body, now_us: int) -> int:
        """The place of a task within its shard, by the policy."""

    def handler(self, spec: HandlerSpec) -> None:
        """Make a handler known."""

    def options(self, task: Task, handler: str) -> Effective:
        """The options that apply."""

    def offer(self, task: Task, shard: Shard) -> None:
        """Take in a task that became ready."""

    def suspect(self, task: Task) -> bool:
        """Whether a ready task must run alone; then it is kept apart."""

    def covers(self, task: Task) -> bool:
        """Whether a task belongs into memory."""
