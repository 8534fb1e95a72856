"""Scripts that define how simulated handlers behave."""

from collections.abc import Callable, Sequence

import msgspec

from wsaios.kernel.ports.engine import Attempt, Ended, ProgressReport, Verdict, Work
from wsaios.kernel.tasks.task import Failure


class ScriptedOutcome(msgspec.Struct, frozen=True):
    """The scripted behaviour of one attempt, which finishes after `takes_us`, or on release if that is None.

    A `stubborn` attempt ignores cancellation and timeouts. `fraction` (progress) and `saved` (a checkpoint) are
    reported when the attempt starts.
    """

    takes_us: int | None = 1_000
    verdict: Verdict = Verdict.SUCCEEDED
    result: bytes = b"null"
    failure: Failure | None = None
    retry_after_s: float = 0.0
    stubborn: bool = False
    fraction: float | None = None
    saved: bytes | None = None

    def end(self, attempt: Attempt) -> Ended:
        """Return the report of the attempt's outcome."""
        result = self.result if self.verdict == Verdict.SUCCEEDED else b""
        return Ended(attempt.task, attempt.fence, self.verdict, result, self.failure, self.retry_after_s)

    def note(self, attempt: Attempt) -> ProgressReport | None:
        """Return the progress report that the attempt sends when it starts, if any."""
        if self.fraction is None and self.saved is None:
            return None
        return ProgressReport(attempt.task, attempt.fence, self.fraction, "", self.saved)


Script = Callable[[Work, Attempt], ScriptedOutcome]


def fenced_result(_work: Work, attempt: Attempt) -> ScriptedOutcome:
    """Succeed with ``[task, fence]``, so that each result identifies the attempt that produced it."""
    return ScriptedOutcome(result=msgspec.json.encode((attempt.task, attempt.fence)))


def together(work: Work, answers: Sequence[ScriptedOutcome]) -> Sequence[ScriptedOutcome]:
    """Return the outcomes for the rows of one call. With at-most-once delivery, one failed row fails them all."""
    if work.at_most_once:
        for answer in answers:
            if answer.verdict == Verdict.FAILED:
                return [answer] * len(answers)
    return answers
