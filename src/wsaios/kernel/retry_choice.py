"""The one rule for running work again after it has failed.

Work runs again unasked only if that repeats no finished effect, and builds on none that a later step may have undone.
A task's replay, a run's retry, a backfill and a repeated ``workflow run`` each describe their work as a `Rerun`.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from wsaios.kernel.codec.text import listed
from wsaios.kernel.message import joined, option

FAILED_ELEMENTS: Final = "[failed]"
"""Follows the id of a `foreach` step in `from_step`, to start over only the elements that did not succeed."""
PASS_KEEP_STEPS: Final = "pass " + option("keep_steps", value=True)


class Rerun(NamedTuple):
    """What running work again would do to the effects that it has had.

    Attributes:
        repeats: The steps, or the ids of the work, whose finished effects would happen again.
        went_on_to: In words, what ran after the failure, and so may have undone a step that is kept.
    """

    repeats: Sequence[str] = ()
    went_on_to: str = ""

    @property
    def needs_answer(self) -> bool:
        """Whether the user must choose between carrying on and starting over."""
        return bool(self.repeats or self.went_on_to)

    def question(self, *, carry_on: str, start_over: str) -> str:
        """Say why the user must choose, and how to give each answer. `carry_on` is empty if that is impossible."""
        causes = []
        if self.repeats:
            causes.append(f"that would repeat what {listed(self.repeats)} has already done")
        if self.went_on_to:
            causes.append(f"it went on to {self.went_on_to} after its failure, which may have undone earlier steps")
        return with_answers(", and ".join(causes), carry_on=carry_on, start_over=start_over)


def with_answers(cause: str, *, carry_on: str, start_over: str) -> str:
    """Follow the cause of a refusal with the ways to go on."""
    answers = {"to carry on, ": carry_on, "to start over, ": start_over}
    return joined("; ", [cause, *(purpose + how for purpose, how in answers.items() if how)])


def pass_from_step(steps: Sequence[str] = ()) -> str:
    """Say how to start these steps over. Without any, the user has to name one."""
    if not steps:
        return "pass " + option("from_step") + " with the first step that must run again"
    if len(steps) == 1:
        return "pass " + option("from_step", steps[0])
    return "pass " + option("from_step") + f" with each of {listed(steps)}"
