"""The staged rollout of a new version of a published workflow."""

from datetime import datetime
from typing import Any, Literal

import msgspec

RolloutState = Literal["testing", "canary", "promoted", "rejected", "rolled_back", "superseded"]


class RolloutOptions(msgspec.Struct, frozen=True):
    """How a new version is tried. `test_input` is the input of the test run, or None for no test run."""

    share: int
    min_runs: int
    max_error_rate: float
    timeout_s: float
    test_input: dict[str, Any] | None


class Rollout(msgspec.Struct, frozen=True):
    """The status of a workflow's latest rollout.

    Attributes:
        state: ``testing`` or ``canary`` while it lasts. It ends as ``promoted``, ``rejected`` (the test run did not
            succeed), ``rolled_back``, or ``superseded`` (someone set another route).
        stable, candidate: The numbers of the version that was in use, and of the new one.
        test_run: The id of the test run, once it has started.
        succeeded, failed: The canary's runs that count so far.
        reason: Why it ended.
    """

    name: str
    state: RolloutState
    stable: int
    candidate: int
    options: RolloutOptions
    who: str
    started_at: datetime
    test_run: str | None = None
    canary_at: datetime | None = None
    succeeded: int = 0
    failed: int = 0
    ended_at: datetime | None = None
    reason: str = ""

    @property
    def ended(self) -> bool:
        """Whether the rollout has finished."""
        return self.ended_at is not None
