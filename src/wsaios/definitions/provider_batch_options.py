"""Validate the options that send a batch's rows through the provider's batch API."""

import re
from collections.abc import Mapping
from typing import Any, Final

from wsaios.definitions.calls import seconds
from wsaios.definitions.decision_models import max_labels_of
from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import ANY_VALUE, option
from wsaios.kernel.tasks.task import MODEL, HandlerSpec

ANSWER_LIMITS: Final = ("max_tokens", "max_completion_tokens")
"""The parameters that limit the length of an answer."""
NEEDS_ANSWER_LIMIT: Final = "a cap has to reserve the longest possible answer for each row that is sent"
_UNITS_S: Final = {"s": 1, "m": 60, "h": 3600, "d": 86_400}
_PART: Final = re.compile(r"([0-9]+(?:\.[0-9]+)?)([smhd])")
_MAX_S: Final = 365 * 86_400.0


def time_limit_s(field: str, value: object) -> float:
    """Return the seconds in a number, or in a text such as ``8h`` or ``1h30m``. Raises `InvalidInput`."""
    if isinstance(value, str):
        if not value or _PART.sub("", value):
            raise InvalidInput(field, f"must be a time with its unit, such as 90s, 45m, 8h or 2d, not {value!r:.80}")
        value = sum(float(number) * _UNITS_S[unit] for number, unit in _PART.findall(value))
    return seconds(field, value, 1.0, _MAX_S)


def why_no_batch_api(handler: str, spec: HandlerSpec | None) -> str:
    """Return why a handler's rows cannot go to a provider's batch API; empty if they can, or if that is not known."""
    if not handler.startswith(MODEL):
        return f"applies only to a model, and {handler} is not one"
    if max_labels_of(spec):
        return f"{handler.removeprefix(MODEL)} is a decision model, which no batch API takes"
    if spec is not None and (spec.model is None or not spec.model.batch_api):
        return f"needs a model on a server that the scheduler calls itself; {handler} is local, or runs on workers"
    return ""


def check_url(url: object) -> None:
    """Raise `InvalidInput` if a whole request with this URL cannot go into a provider's batch."""
    if url == "/v1/responses":
        reason = f"does not apply to requests to {url}; use chat completions, or send them directly"
        raise InvalidInput(option("provider_batch"), reason, code="no_effect")
    if url == "/v1/rerank":
        reason = f"does not apply to requests to {url}; send them directly"
        raise InvalidInput(option("provider_batch"), reason, code="no_effect")


def check_provider_batch(
    definition: BatchDefinition, options: Mapping[str, Any], handler: str, spec: HandlerSpec | None
) -> None:
    """Raise `InvalidInput` if a definition to which `options` were applied cannot work. `handler` is the first."""
    if not definition.provider_batch:
        if "finish_within_s" in options:
            reason = "applies only with " + option("provider_batch", value=True)
            raise InvalidInput(option("finish_within_s"), reason, code="no_effect")
        return
    if reason := why_no_batch_api(handler, spec):
        raise InvalidInput(option("provider_batch"), reason, code="no_effect")
    # Without a template, each row may have its own parameters.
    if definition.cap is None or definition.prompt is None or spec is None or spec.model is None:
        return
    if not (spec.model.limits_answers or any((definition.params or {}).get(name) for name in ANSWER_LIMITS)):
        reason = f"{NEEDS_ANSWER_LIMIT}; give " + option("params", ANY_VALUE, key="max_tokens")
        raise InvalidInput(option("provider_batch"), reason, code="conflict")
