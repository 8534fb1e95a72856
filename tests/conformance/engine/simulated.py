"""The simulated engine, behaving like the handlers of the suite; with faults of the pipe in a variant."""

from __future__ import annotations

import random
from typing import Any

import msgspec

from tests.conformance.engine.rig import LANES, MAX_RESULT_BYTES, NOW_US, Rig
from tests.doubles.clock import SimClock
from tests.doubles.engine import SimEngine
from tests.doubles.faults import FaultPlan
from tests.doubles.port import SimPort
from tests.doubles.script import ScriptedOutcome
from wsaios.kernel.ports.engine import Attempt, Verdict, Work
from wsaios.kernel.tasks.task import Failure

PIPE_FAULTS = FaultPlan(lose_submit=0.3, lose_report=0.3, duplicate=0.4, delay=0.4, reorder=0.8)
BAD_ROW = Failure("ValueError", "a bad row", "traceback")


class SimulatedRig(Rig):
    """No handler runs here: a script says what would come of it."""

    reports_started = True

    def __init__(self, plan: FaultPlan | None = None, seed: int = 0) -> None:
        super().__init__()
        self.exact = plan is None
        names = [f"{name}@{lane}" for name in _ANSWERS for lane in LANES]
        sim = SimEngine(random.Random(seed), plan, script=self._script, lanes=LANES, handlers=names)
        self.engine = self._port = SimPort(sim, SimClock(NOW_US))

    def release(self) -> None:
        self._port.release()

    def calm(self) -> None:
        self._port.calm()

    def _script(self, work: Work, attempt: Attempt) -> ScriptedOutcome:
        value = msgspec.json.decode(attempt.payload)["value"]
        self.signal(value)
        name = work.handler.partition("@")[0]
        answer = _ANSWERS[name]
        if answer.verdict != Verdict.SUCCEEDED:
            return answer
        if name in ("rows_raise", "rows_mixed") and value == "bad":
            return ScriptedOutcome(1, Verdict.FAILED, failure=BAD_ROW)
        if name == "large" and value + 2 > MAX_RESULT_BYTES:
            return _unusable("ResultTooLarge", f"result has {value + 2} bytes, the limit is {MAX_RESULT_BYTES}")
        if name in ("rows_short", "rows_no_list"):
            rows = len(work.attempts)
            gave = f"{rows - 1} results" if name == "rows_short" else "dict instead of a list"
            return _unusable("WrongResults", f"it was given {rows} rows and returned {gave}")
        result = "x" * value if name == "large" else value
        return msgspec.structs.replace(answer, result=msgspec.json.encode(result))


def _unusable(kind: str, message: str) -> ScriptedOutcome:
    return ScriptedOutcome(1, Verdict.GIVEN_UP, failure=Failure(kind, message))


def _failed(kind: str, message: str) -> ScriptedOutcome:
    return ScriptedOutcome(
        1, Verdict.FAILED, failure=Failure(kind, message, "traceback" if kind == "ValueError" else "")
    )


_HELD: dict[str, Any] = {"takes_us": None}
_RETRY = ScriptedOutcome(1, Verdict.RETRY_AFTER, retry_after_s=2.5, failure=Failure("RetryAfter", "busy"))
_REFUSED = ScriptedOutcome(
    1, Verdict.REFUSED, retry_after_s=2.5, failure=Failure("HTTPStatusError", "429 Too Many Requests")
)
_GIVE_UP = ScriptedOutcome(1, Verdict.GIVEN_UP, failure=Failure("GiveUp", "no use"))
_ANSWERS = {
    "echo": ScriptedOutcome(fraction=0.5),
    "hold": ScriptedOutcome(**_HELD),
    "stubborn": ScriptedOutcome(**_HELD, stubborn=True),
    "steps": ScriptedOutcome(**_HELD),
    "raise": _failed("ValueError", "boom"),
    "exit": _failed("SystemExit", "3"),
    "retry": _RETRY,
    "retry_returned": _RETRY,
    "give_up": _GIVE_UP,
    "give_up_returned": _GIVE_UP,
    "refused": _REFUSED,
    "nan": _unusable("ResultNotJson", "result['scores'][2] is nan"),
    "object": _unusable("ResultNotJson", "result['thing'][0] is of type object"),
    "large": ScriptedOutcome(),
    "rows": ScriptedOutcome(),
    "rows_hold": ScriptedOutcome(**_HELD),
    "rows_raise": ScriptedOutcome(),
    "rows_short": ScriptedOutcome(),
    "rows_no_list": ScriptedOutcome(),
    "rows_retry": ScriptedOutcome(1, Verdict.RETRY_AFTER, retry_after_s=1.0, failure=Failure("RetryAfter", "busy")),
    "rows_refused": _REFUSED,
    "rows_mixed": ScriptedOutcome(),
}
