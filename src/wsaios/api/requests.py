"""What a client may ask, what it is answered, and the messages that carry both."""

import re
from typing import Annotated, Any, ClassVar, Final, Generic, Protocol, TypeVar, cast, get_args

import msgspec

from wsaios.api.errors import EncodedError
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.limit import Limit, LimitView
from wsaios.kernel.policy import AnyPolicy, FairShare, Ordering
from wsaios.kernel.run import Published
from wsaios.kernel.task import Batch
from wsaios.kernel.trigger import TriggerSpec, TriggerVerb, TriggerView
from wsaios.kernel.views import BatchView, Overview, RunView, Status, StepView, Transition, Why
from wsaios.ports.events import Scope, Verb

PROTOCOL: Final = 3
A = TypeVar("A")
_encode: Final = msgspec.msgpack.Encoder().encode
MAX_NUMBER: Final = (1 << 63) - 1
Number = Annotated[int, msgspec.Meta(ge=0, le=MAX_NUMBER)]
Token = Annotated[str, msgspec.Meta(max_length=200)]
"""What a client makes up itself. Texts of people have no bound here: a question that cannot be read has no answer."""
Ranges = list[tuple[Number, Number]]


class Request(msgspec.Struct, Generic[A], frozen=True, array_like=True):
    """A question whose answer is an `A`; ids are numbers.

    `writes`: without an owner it takes the ledger's lock. `waits`: the answer may take as long as work does.
    """

    writes: ClassVar[bool] = False
    waits: ClassVar[bool] = False


class SubmitOne(Request[int], frozen=True, tag="submit"):
    """Accept a task; `arguments` are a JSON object, the answer is its id.

    With `again`, a token that was accepted before stands for the task of that time.
    """

    writes: ClassVar[bool] = True
    handler: str
    arguments: bytes
    options: dict[str, Any]
    token: Token
    again: bool = False


class BatchOpen(Request[int], frozen=True, tag="batch_open"):
    """Begin a batch on this connection, whose end takes it back; the answer is a handle. `key` is for `BatchFind`."""

    writes: ClassVar[bool] = True
    handler: str
    options: dict[str, Any]
    keep: bool
    meta: dict[str, Any]
    key: Token


class BatchRows(Request[None], frozen=True, tag="batch_rows"):
    """Add rows, each a JSON object; answered when there is room for more."""

    handle: Number
    rows: list[bytes]


class BatchSeal(Request[Batch], frozen=True, tag="batch_seal"):
    """The batch is whole."""

    handle: Number


class BatchAbort(Request[None], frozen=True, tag="batch_abort"):
    """Take the batch back."""

    handle: Number


class BatchFind(Request[Batch | None], frozen=True, tag="batch_find"):
    """The batch that was opened under this key, if it was not taken back."""

    key: Token


class ResultOf(Request[bytes], frozen=True, tag="result"):
    """The result of a task as JSON, once it has ended."""

    waits: ClassVar[bool] = True
    task: Number


class StatusOf(Request[Status], frozen=True, tag="status"):
    """Where a task stands."""

    task: Number


class HistoryOf(Request[list[Transition]], frozen=True, tag="history"):
    """Every change of a task."""

    task: Number


class WhyOf(Request[Why], frozen=True, tag="why"):
    """What a task waits for."""

    task: Number


class ActOn(Request[str | int], frozen=True, tag="act"):
    """Cancel, pause, resume or replay; the answer is the state of a task in a word, else a count."""

    writes: ClassVar[bool] = True
    verb: Verb
    scope: Scope
    reason: str


class RunStart(Request[int], frozen=True, tag="run_start"):
    """Begin a run of a definition, given as its canonical JSON; `input` is a JSON object, the answer is its id.

    Without a definition it is the one that was published under `name`. `again` as in `SubmitOne`.
    """

    writes: ClassVar[bool] = True
    definition: bytes
    input: bytes
    options: dict[str, Any]
    token: Token
    again: bool = False
    name: str = ""


class PublishOn(Request[int], frozen=True, tag="publish"):
    """A definition is that of its name from now on; the answer is its number there."""

    writes: ClassVar[bool] = True
    definition: bytes
    note: str
    who: str


class RouteOn(Request[Published], frozen=True, tag="route"):
    """So many of a hundred new runs of a name get these versions, by number."""

    writes: ClassVar[bool] = True
    name: str
    shares: dict[Number, Number]


class PublishedOf(Request[Published], frozen=True, tag="published"):
    """The versions of a name."""

    name: str


class RunEnd(Request[RunView], frozen=True, tag="run_end"):
    """Where a run stands once it has ended."""

    waits: ClassVar[bool] = True
    run: Number


class RunResult(Request[bytes], frozen=True, tag="run_result"):
    """What a run gives back, as JSON, once it has ended."""

    waits: ClassVar[bool] = True
    run: Number


class RunStatus(Request[RunView], frozen=True, tag="run_status"):
    """Where a run stands."""

    run: Number


class RunSteps(Request[list[StepView]], frozen=True, tag="run_steps"):
    """Where all steps of a run stand."""

    run: Number


class RunDefinition(Request[bytes], frozen=True, tag="run_definition"):
    """The canonical JSON of a version that some run has."""

    version: str


class ListRuns(Request[list[RunView]], frozen=True, tag="runs"):
    """Runs in one of the states (none: any), latest first, those before an id (0: all)."""

    states: list[str]
    before: Number
    limit: int


class SignalOn(Request[int], frozen=True, tag="signal"):
    """Tell an event to the steps that wait for it, or to one of a run (0: of all); the answer is how many took it.

    `again` as in `SubmitOne`.
    """

    writes: ClassVar[bool] = True
    event: str
    data: Any
    run: Number = 0
    step: str = ""
    token: Token = ""
    again: bool = False


class OrderBy(Request[Ordering], frozen=True, tag="order_by"):
    """Order by another policy, and let tenants share or not; None leaves each as it is. The answer is what holds."""

    writes: ClassVar[bool] = True
    policy: str | AnyPolicy | None = None
    fair_share: bool | FairShare | None = None


class LimitBy(Request[list[LimitView]], frozen=True, tag="limit"):
    """Have these limits from now on; the answer are all that hold."""

    writes: ClassVar[bool] = True
    limits: list[Limit] = []

    @property
    def bounds(self) -> bool:
        """Whether there is something to keep, also for a ledger that is not made yet."""
        return any(limit.bounds for limit in self.limits)


class BatchStatusOf(Request[BatchView], frozen=True, tag="batch_status"):
    """Where a batch stands."""

    batch: Number


class BatchEnd(Request[BatchView], frozen=True, tag="batch_end"):
    """Where a batch stands once all its rows have ended."""

    waits: ClassVar[bool] = True
    batch: Number


class FollowOpen(Request[int], frozen=True, tag="follow_open"):
    """Follow the ends of the tasks of these (first, length) ranges on this connection; the answer is a handle."""

    ranges: Ranges


class FollowNext(Request[Ranges], frozen=True, tag="follow_next"):
    """Some (id, state) that ended since the last page, 1…`most`; none when there is nothing more to come."""

    waits: ClassVar[bool] = True
    handle: Number
    most: int


class FollowEnd(Request[None], frozen=True, tag="follow_end"):
    """No longer follow."""

    handle: Number


class ListBatches(Request[list[BatchView]], frozen=True, tag="batches"):
    """Batches, latest first."""

    limit: int


class ListTasks(Request[list[Status]], frozen=True, tag="tasks"):
    """Tasks above an id in one of the states (none: any), by id."""

    states: list[Number]
    after: Number
    limit: int


class OverviewOf(Request[Overview], frozen=True, tag="overview"):
    """Counts over everything."""


class Flush(Request[None], frozen=True, tag="flush"):
    """Answered when everything said before is durable."""


class DeclareTrigger(Request[TriggerView], frozen=True, tag="trigger"):
    """Declare a trigger, or change the one of that name."""

    writes: ClassVar[bool] = True
    spec: TriggerSpec


class TriggerAct(Request[TriggerView], frozen=True, tag="trigger_act"):
    """Pause, resume, remove or fire a trigger."""

    writes: ClassVar[bool] = True
    verb: TriggerVerb
    name: str


class ListTriggers(Request[list[TriggerView]], frozen=True, tag="triggers"):
    """All triggers, or the one of that name. Only a core knows how they stand: without an owner it takes the lock."""

    writes: ClassVar[bool] = True
    name: str = ""


class EmitEvent(Request[int], frozen=True, tag="emit"):
    """Emit an event; the answer is its number. `again` as in `SubmitOne`."""

    writes: ClassVar[bool] = True
    name: str
    data: Any
    token: Token
    again: bool = False


def written(message: msgspec.Struct) -> bytes:
    """A question, or what carries it, as it is sent.

    Raises:
        InvalidInput: something in it cannot be, or is not what belongs there.
    """
    try:
        ask = message.ask if isinstance(message, RequestFrame) else message
        if type(ask) not in _OFTEN:
            _CHECK.decode(_encode(ask))
        return _encode(message)
    except msgspec.ValidationError as error:
        # Its fields stand behind its tag.
        place = _PLACE.search(str(error))
        field = ask.__struct_fields__[int(place[1]) - 1] if place else "options"
        raise InvalidInput(field, str(error).partition(" - at ")[0]) from error
    except (TypeError, OverflowError, UnicodeEncodeError, RecursionError) as error:
        raise InvalidInput("options", f"cannot be sent to the scheduler: {error}") from error


def repeats(ask: Request[Any]) -> bool:
    """Whether it may be asked again when the answer was lost: a second replay would run again what failed again."""
    if isinstance(ask, TriggerAct):
        return ask.verb in {"pause", "resume"}
    return not isinstance(ask, ActOn) or ask.verb != "replay"


def sent_again(ask: Request[A]) -> Request[A]:
    """The same question, after a try whose answer may have been lost."""
    if isinstance(ask, SubmitOne | EmitEvent | RunStart | SignalOn):
        return cast("Request[A]", msgspec.structs.replace(ask, again=True))
    return ask


AnyRequest = (
    SubmitOne
    | BatchOpen
    | BatchRows
    | BatchSeal
    | BatchAbort
    | BatchFind
    | ResultOf
    | StatusOf
    | HistoryOf
    | WhyOf
    | ActOn
    | RunStart
    | PublishOn
    | RouteOn
    | PublishedOf
    | RunEnd
    | RunResult
    | RunStatus
    | RunSteps
    | RunDefinition
    | ListRuns
    | SignalOn
    | OrderBy
    | LimitBy
    | BatchStatusOf
    | BatchEnd
    | FollowOpen
    | FollowNext
    | FollowEnd
    | ListBatches
    | ListTasks
    | OverviewOf
    | Flush
    | DeclareTrigger
    | TriggerAct
    | ListTriggers
    | EmitEvent
)


class Responder(Protocol):
    """Where questions are answered: a connection to the owner, or a desk of one's own."""

    async def ask(self, ask: Request[A]) -> A:
        """The answer, or the error that it raises."""


class Hello(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """The first frame of a client; this form never changes. `ledger` is the file's identity."""

    protocol: int
    version: str
    ledger: str
    session: Annotated[str, msgspec.Meta(min_length=1, max_length=200)]


class Welcome(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """The answer to it."""

    protocol: int
    version: str


class Refused(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """The other answer to it; then the connection ends."""

    fault: EncodedError


class RequestFrame(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """A question; `id` is not in use on this connection."""

    id: int
    ask: AnyRequest


class Drop(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Nobody waits for this answer any more."""

    id: int


class Done(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """An answer."""

    id: int
    value: msgspec.Raw


class Failed(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """An error instead of an answer."""

    id: int
    fault: EncodedError


class Closing(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """The connection ends, and why."""

    reason: str


FromClient = RequestFrame | Drop
FromOwner = Done | Failed | Closing


def answer_type(ask: type[Request[Any]]) -> Any:
    """The type that answers a question of this class."""
    (base,) = (base for base in getattr(ask, "__orig_bases__", ()) if get_args(base))
    return get_args(base)[0]


_OFTEN: Final = frozenset({SubmitOne, ResultOf, BatchRows, FollowNext})
"""What is in these was checked when it was made."""
_CHECK: Final = msgspec.msgpack.Decoder(AnyRequest)
_PLACE: Final = re.compile(r"\$\[(\d+)\]")


Ask = Request
"""Alias of `Request`; the public signatures of release 0.1.0 show this name."""
