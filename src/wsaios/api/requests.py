"""The operations that a client can request, one class each."""

from enum import Enum, auto
from functools import reduce
from operator import or_
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Final, Generic, Literal, Protocol, Self, TypeVar

import msgspec

from wsaios.kernel.limit import Limit, LimitView
from wsaios.kernel.policy import AnyPolicy, FairShare, Ordering
from wsaios.kernel.run import Published
from wsaios.kernel.task import Batch
from wsaios.kernel.trigger import TriggerSpec, TriggerVerb, TriggerView
from wsaios.kernel.views import BatchView, Overview, RunView, Status, StepView, Transition, Why
from wsaios.ports.events import Scope, Verb

A = TypeVar("A")
MAX_NUMBER: Final = (1 << 63) - 1
Number = Annotated[int, msgspec.Meta(ge=0, le=MAX_NUMBER)]
Token = Annotated[str, msgspec.Meta(max_length=200)]
"""What a client makes up itself. Texts of people have no bound here: a question that cannot be read has no answer."""
Ranges = list[tuple[Number, Number]]


class AnsweredBy(Enum):
    """Who answers a request on a PostgreSQL ledger. On SQLite a running owner answers every request."""

    LEDGER = auto()
    """The client itself, by querying the ledger."""
    OWNER = auto()
    """The owner. If there is none, the client takes temporary ownership."""
    OWNER_OR_LEDGER = auto()
    """The owner, which knows more, if it answers in time; otherwise the client, from the ledger."""
    INTAKE = auto()
    """The client, by writing the work to the intake table."""


Changes = Literal["", "tasks", "runs"]
"""The kind of existing work that a request changes; empty for none."""


class Request(msgspec.Struct, Generic[A], frozen=True, array_like=True):
    """One operation, with an answer of type `A`. Ids are integers.

    A request declares how transports must treat it, usually by deriving from `Read`, `Wait` or `Write`. Fields are
    sent by position, so add new ones at the end, with a default.

    Attributes:
        answered_by: who answers on a PostgreSQL ledger. It has no default, so that no write is mistaken for a read.
        writes: it needs the scheduler core, so without an owner the client takes the ledger's lock.
        waits: the answer may take as long as the work does.
        creates_ledger: it creates a ledger that does not exist yet.
        deduplicated: it has the fields `token` and `again`. With `again`, a token that was already accepted returns
            the first answer instead of repeating the operation.
        prechecked: its fields were validated when it was built, so encoding skips the type check.
    """

    answered_by: ClassVar[AnsweredBy]
    writes: ClassVar[bool] = False
    waits: ClassVar[bool] = False
    creates_ledger: ClassVar[bool] = False
    deduplicated: ClassVar[bool] = False
    prechecked: ClassVar[bool] = False

    def may_create_ledger(self) -> bool:
        """Return whether this request creates a ledger that does not exist yet."""
        return self.creates_ledger

    def may_resend(self) -> bool:
        """Return whether it is safe to send this request again after its answer was lost."""
        return True

    def resent(self) -> Self:
        """Return the request to send after an attempt whose answer may have been lost."""
        return msgspec.structs.replace(self, again=True) if self.deduplicated else self

    def changes(self) -> Changes:
        """Return the kind of existing work that it changes, which a temporary owner must load first."""
        return ""

    def inspects(self) -> int:
        """Return the id of the task that the owner must admit from the intake before it answers, or 0."""
        return 0


class Read(Request[A], frozen=True):
    """A request that any process can answer from the ledger."""

    answered_by: ClassVar[AnsweredBy] = AnsweredBy.LEDGER


class Wait(Read[A], frozen=True):
    """A read that is answered when some work has finished."""

    waits: ClassVar[bool] = True


class Write(Request[A], frozen=True):
    """A request that needs the scheduler core."""

    answered_by: ClassVar[AnsweredBy] = AnsweredBy.OWNER
    writes: ClassVar[bool] = True


class SubmitOne(Write[int], frozen=True, tag="submit"):
    """Accept a task; `arguments` are a JSON object, the answer is its id.

    With `again`, a token that was accepted before stands for the task of that time.
    """

    answered_by: ClassVar[AnsweredBy] = AnsweredBy.INTAKE
    prechecked: ClassVar[bool] = True
    creates_ledger: ClassVar[bool] = True
    deduplicated: ClassVar[bool] = True
    handler: str
    arguments: bytes
    options: dict[str, Any]
    token: Token
    again: bool = False


class BatchOpen(Write[int], frozen=True, tag="batch_open"):
    """Begin a batch on this connection, whose end takes it back; the answer is a handle. `key` is for `BatchFind`."""

    answered_by: ClassVar[AnsweredBy] = AnsweredBy.INTAKE
    creates_ledger: ClassVar[bool] = True
    handler: str
    options: dict[str, Any]
    keep: bool
    meta: dict[str, Any]
    key: Token


class BatchRows(Request[None], frozen=True, tag="batch_rows"):
    """Add rows, each a JSON object; answered when there is room for more."""

    answered_by: ClassVar[AnsweredBy] = AnsweredBy.INTAKE
    prechecked: ClassVar[bool] = True
    handle: Number
    rows: list[bytes]


class BatchSeal(Request[Batch], frozen=True, tag="batch_seal"):
    """The batch is whole."""

    answered_by: ClassVar[AnsweredBy] = AnsweredBy.INTAKE
    handle: Number


class BatchAbort(Request[None], frozen=True, tag="batch_abort"):
    """Take the batch back."""

    answered_by: ClassVar[AnsweredBy] = AnsweredBy.INTAKE
    handle: Number


class BatchFind(Read[Batch | None], frozen=True, tag="batch_find"):
    """The batch that was opened under this key, if it was not taken back."""

    key: Token


class ResultOf(Wait[bytes], frozen=True, tag="result"):
    """The result of a task as JSON, once it has ended."""

    prechecked: ClassVar[bool] = True
    task: Number


class StatusOf(Read[Status], frozen=True, tag="status"):
    """Where a task stands."""

    answered_by: ClassVar[AnsweredBy] = AnsweredBy.OWNER_OR_LEDGER
    task: Number

    def inspects(self) -> int:
        """Return the task's id."""
        return self.task


class HistoryOf(Read[list[Transition]], frozen=True, tag="history"):
    """Every change of a task."""

    task: Number


class WhyOf(Read[Why], frozen=True, tag="why"):
    """What a task waits for."""

    answered_by: ClassVar[AnsweredBy] = AnsweredBy.OWNER_OR_LEDGER
    task: Number

    def inspects(self) -> int:
        """Return the task's id."""
        return self.task


class ActOn(Write[str | int], frozen=True, tag="act"):
    """Cancel, pause, resume or replay; the answer is the state of a task in a word, else a count."""

    verb: Verb
    scope: Scope
    reason: str

    def may_resend(self) -> bool:
        """Return False for a replay: a second one would rerun what has failed again since the first."""
        return self.verb != "replay"

    def changes(self) -> Changes:
        """Return which kind of existing work the scope covers."""
        if self.verb in {"pause", "resume"} and self.scope.kind == "all":
            # Pausing everything sets one flag, which also covers later work.
            return ""
        return "runs" if self.scope.kind == "run" else "tasks"


class RunStart(Write[int], frozen=True, tag="run_start"):
    """Begin a run of a definition, given as its canonical JSON; `input` is a JSON object, the answer is its id.

    Without a definition it is the one that was published under `name`. `again` as in `SubmitOne`.
    """

    creates_ledger: ClassVar[bool] = True
    deduplicated: ClassVar[bool] = True
    definition: bytes
    input: bytes
    options: dict[str, Any]
    token: Token
    again: bool = False
    name: str = ""


class PublishOn(Write[int], frozen=True, tag="publish"):
    """A definition is that of its name from now on; the answer is its number there."""

    creates_ledger: ClassVar[bool] = True
    definition: bytes
    note: str
    who: str


class RouteOn(Write[Published], frozen=True, tag="route"):
    """So many of a hundred new runs of a name get these versions, by number."""

    creates_ledger: ClassVar[bool] = True
    name: str
    shares: dict[Number, Number]


class PublishedOf(Read[Published], frozen=True, tag="published"):
    """The versions of a name."""

    name: str


class RunEnd(Wait[RunView], frozen=True, tag="run_end"):
    """Where a run stands once it has ended."""

    run: Number


class RunResult(Wait[bytes], frozen=True, tag="run_result"):
    """What a run gives back, as JSON, once it has ended."""

    run: Number


class RunStatus(Read[RunView], frozen=True, tag="run_status"):
    """Where a run stands."""

    run: Number


class RunSteps(Read[list[StepView]], frozen=True, tag="run_steps"):
    """Where all steps of a run stand."""

    run: Number


class RunDefinition(Read[bytes], frozen=True, tag="run_definition"):
    """The canonical JSON of a version that some run has."""

    version: str


class ListRuns(Read[list[RunView]], frozen=True, tag="runs"):
    """Runs in one of the states (none: any), latest first, those before an id (0: all)."""

    states: list[str]
    before: Number
    limit: int


class SignalOn(Write[int], frozen=True, tag="signal"):
    """Tell an event to the steps that wait for it, or to one of a run (0: of all); the answer is how many took it.

    `again` as in `SubmitOne`.
    """

    deduplicated: ClassVar[bool] = True
    event: str
    data: Any
    run: Number = 0
    step: str = ""
    token: Token = ""
    again: bool = False

    def changes(self) -> Changes:
        """Return ``"runs"``: a signal advances the runs that wait for it."""
        return "runs"


class OrderBy(Write[Ordering], frozen=True, tag="order_by"):
    """Order by another policy, and let tenants share or not; None leaves each as it is. The answer is what holds."""

    policy: str | AnyPolicy | None = None
    fair_share: bool | FairShare | None = None


class LimitBy(Write[list[LimitView]], frozen=True, tag="limit"):
    """Have these limits from now on; the answer are all that hold."""

    limits: list[Limit] = []

    def may_create_ledger(self) -> bool:
        """Return whether there is a limit to store."""
        return any(limit.bounds for limit in self.limits)


class BatchStatusOf(Read[BatchView], frozen=True, tag="batch_status"):
    """Where a batch stands."""

    batch: Number


class BatchEnd(Wait[BatchView], frozen=True, tag="batch_end"):
    """Where a batch stands once all its rows have ended."""

    batch: Number


class FollowOpen(Read[int], frozen=True, tag="follow_open"):
    """Follow the ends of the tasks of these (first, length) ranges on this connection; the answer is a handle."""

    ranges: Ranges


class FollowNext(Wait[Ranges], frozen=True, tag="follow_next"):
    """Some (id, state) that ended since the last page, 1…`most`; none when there is nothing more to come."""

    prechecked: ClassVar[bool] = True
    handle: Number
    most: int


class FollowEnd(Read[None], frozen=True, tag="follow_end"):
    """No longer follow."""

    handle: Number


class ListBatches(Read[list[BatchView]], frozen=True, tag="batches"):
    """Batches, latest first."""

    limit: int


class ListTasks(Read[list[Status]], frozen=True, tag="tasks"):
    """Tasks above an id in one of the states (none: any), by id."""

    states: list[Number]
    after: Number
    limit: int


class OverviewOf(Read[Overview], frozen=True, tag="overview"):
    """Counts over everything."""

    answered_by: ClassVar[AnsweredBy] = AnsweredBy.OWNER_OR_LEDGER


class Flush(Request[None], frozen=True, tag="flush"):
    """Answered when everything said before is durable."""

    answered_by: ClassVar[AnsweredBy] = AnsweredBy.OWNER


class DeclareTrigger(Write[TriggerView], frozen=True, tag="trigger"):
    """Declare a trigger, or change the one of that name."""

    creates_ledger: ClassVar[bool] = True
    spec: TriggerSpec


class TriggerAct(Write[TriggerView], frozen=True, tag="trigger_act"):
    """Pause, resume, remove or fire a trigger."""

    verb: TriggerVerb
    name: str

    def may_resend(self) -> bool:
        """Return whether the operation is idempotent; removing and firing are not."""
        return self.verb in {"pause", "resume"}


class ListTriggers(Write[list[TriggerView]], frozen=True, tag="triggers"):
    """All triggers, or the one of that name. Only a core knows how they stand: without an owner it takes the lock."""

    name: str = ""


class EmitEvent(Write[int], frozen=True, tag="emit"):
    """Emit an event; the answer is its number. `again` as in `SubmitOne`."""

    creates_ledger: ClassVar[bool] = True
    deduplicated: ClassVar[bool] = True
    name: str
    data: Any
    token: Token
    again: bool = False


TimedWait = ResultOf | BatchEnd | RunEnd | RunResult
"""The waits for which a caller can give a timeout."""


def _is_operation(kind: object) -> bool:
    return isinstance(kind, type) and issubclass(kind, Request) and kind.__struct_config__.tag is not None


if TYPE_CHECKING:
    AnyRequest = Request[Any]
else:
    AnyRequest = reduce(or_, (kind for kind in tuple(globals().values()) if _is_operation(kind)))
    """The union of all requests in this module, for decoding."""


class Responder(Protocol):
    """Where questions are answered: a connection to the owner, or a desk of one's own."""

    async def ask(self, ask: Request[A]) -> A:
        """The answer, or the error that it raises."""


Ask = Request
"""Alias of `Request`; the public signatures of release 0.1.0 show this name."""
