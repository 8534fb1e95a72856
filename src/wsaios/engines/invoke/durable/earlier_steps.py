"""What earlier starts of a durable function have stored, for code that names its steps after their content."""

from collections.abc import Iterable, Sequence

from wsaios.kernel.functions.durable import StepRecord


class EarlierSteps:
    """The steps that a call found when it began. Of their results, it has only the answers to approvals.

    Attributes:
        ended: The hash of the arguments of each step that has an outcome, by stored name.
        answers: The JSON data that each wait which shows something has received. It is empty after a timeout.
        begun: The steps that were reached, and have no outcome to return.
        open_approvals: Those of them that wait for an event, and show something.
    """

    def __init__(
        self, ended: Sequence[StepRecord] = (), begun: Iterable[str] = (), open_approvals: Iterable[str] = ()
    ) -> None:
        self.ended = {step.name: step.arguments for step in ended}
        self.answers = {step.name: step.result for step in ended if step.show not in {b"", b"null"}}
        self.begun = frozenset(begun)
        self.open_approvals = frozenset(open_approvals)

    def __contains__(self, name: object) -> bool:
        return name in self.ended or name in self.begun

    def is_skipped(self, name: str) -> bool:
        """Return whether a step is inside one that has an outcome, so that the function does not reach it again."""
        while "/" in name:
            name = name.rpartition("/")[0]
            if name in self.ended:
                return True
        return False
