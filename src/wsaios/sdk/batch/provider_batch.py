"""The options of a ``batch run`` that send its rows through the provider's batch API."""

from collections.abc import Mapping
from typing import Any

import msgspec

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.task import HandlerSpec
from wsaios.scheduler.planning.provider_batch_options import (
    ANSWER_LIMITS,
    NEEDS_ANSWER_LIMIT,
    time_limit_s,
    why_no_batch_api,
)


class ProviderBatchOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The values of ``--provider-batch``, ``--finish-within`` and ``--no-wait``. None is part of the batch key."""

    provider_batch: bool = False
    finish_within_s: float | str | None = None
    no_wait: bool = False

    def check(self, spec: HandlerSpec, params: Mapping[str, Any] | None, *, capped: bool, overflow: str) -> None:
        """Raise `InvalidInput` for an option that cannot take effect.

        `spec` is that of the first handler. `params` are those of all rows, or None if each row may have its own.
        """
        if not self.provider_batch:
            if self.finish_within_s is not None or self.no_wait:
                flag = "--no-wait" if self.no_wait else "--finish-within"
                raise InvalidInput(flag, "applies only with --provider-batch")
            return
        self.options()
        if reason := why_no_batch_api(spec.name, spec):
            raise InvalidInput("--provider-batch", reason)
        if overflow != "wait":
            raise InvalidInput("--overflow", "must be wait with --provider-batch, whose answers arrive all at once")
        limited = params is None or any(params.get(name) for name in ANSWER_LIMITS)
        if capped and not limited and spec.model is not None and not spec.model.limits_answers:
            raise InvalidInput("--provider-batch", f"{NEEDS_ANSWER_LIMIT}; give --param max_tokens=N")

    def options(self) -> dict[str, Any]:
        """Return the options of the batch's definition."""
        options: dict[str, Any] = {"provider_batch": True} if self.provider_batch else {}
        if self.finish_within_s is not None:
            options["finish_within_s"] = time_limit_s("--finish-within", self.finish_within_s)
        return options
