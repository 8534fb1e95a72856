"""Estimate from its body how much of its tenant's quota a gateway request must reserve while it runs."""

import re
from typing import Final

import msgspec

from wsaios.definitions.model_inputs import estimate_text_tokens
from wsaios.kernel.costs.usage import NOTHING, Charge, Spend
from wsaios.kernel.storage.blobs import resolved_size
from wsaios.kernel.tasks.task import NewTask
from wsaios.scheduler.core.dispatch.spending.cap_account import CapAccount
from wsaios.scheduler.core.state.task_table import TaskTable

ASSUMED_OUTPUT_TOKENS: Final = 1000
"""What a call without a token limit reserves for its answer until the model's average is known."""
_ATTACHMENT_TOKENS: Final = 2000
_MAX_BLOB_TOKENS: Final = 50_000
_BYTES_PER_TOKEN: Final = 4
_MAX_OUTPUT_TOKENS: Final = 10**9
_ATTACHMENT: Final = re.compile(rb';base64,[^"]*')


class _OutputLimits(msgspec.Struct):
    max_tokens: int | None = None
    max_completion_tokens: int | None = None
    max_output_tokens: int | None = None
    n: int | None = None


class _Request(msgspec.Struct):
    body: _OutputLimits = msgspec.field(default_factory=_OutputLimits)


_decode_request: Final = msgspec.json.Decoder(_Request).decode


class OnlineSizes:
    """Remembers the estimated input and the token limit of unfinished gateway requests.

    They are kept only in memory. A call that another core accepted reserves the average, like any task.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        # By tenant and task id.
        self._sizes: dict[str, dict[int, Charge]] = {}

    def add(self, new: NewTask) -> None:
        """Note the size of a call that is being accepted. An output of 0 tokens stands for no limit."""
        try:
            limits = _decode_request(new.payload).body
        except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            limits = _OutputLimits()
        limit = limits.max_completion_tokens or limits.max_output_tokens or limits.max_tokens or 0
        text, attachments = _ATTACHMENT.subn(b"", new.payload)
        # A value that is stored apart may be text or an attachment, which has far fewer tokens than its size suggests.
        blob_tokens = min((resolved_size(new.payload) - len(new.payload)) // _BYTES_PER_TOKEN, _MAX_BLOB_TOKENS)
        text_tokens = estimate_text_tokens(text.decode(errors="ignore"))
        input_tokens = text_tokens + attachments * _ATTACHMENT_TOKENS + max(blob_tokens, 0)
        output_tokens = min(max(limit * (limits.n or 1), 0), _MAX_OUTPUT_TOKENS)
        self._sizes.setdefault(new.tenant, {})[new.id] = Charge(new.handler, input_tokens, output_tokens)

    def forget(self, tenant: str, task_id: int) -> None:
        """Forget a call that has been refused."""
        self._sizes.get(tenant, {}).pop(task_id, None)

    def size(self, tenant: str, account: CapAccount, task_id: int) -> Charge | None:
        """Return the tokens that a call reserves by its own size. Its output is 0 if the model's average stands in."""
        size = self._sizes.get(tenant, {}).get(task_id)
        if size is None or size.output_tokens or account.has_average(size.handler):
            return size
        return msgspec.structs.replace(size, output_tokens=ASSUMED_OUTPUT_TOKENS)

    def beyond_average(self, tenant: str, account: CapAccount, task_id: int) -> Spend:
        """Return what a call reserves in addition to the average of its model, which every running row reserves."""
        size = self.size(tenant, account, task_id)
        if size is None:
            return NOTHING
        average = account.reserved_by({size.handler: 1})
        spec = self._table.executor.handlers.get(size.handler)
        nanocost = 0 if spec is None or spec.price is None else spec.price.most_nanocost(size, self._table.now_us)
        tokens = size.input_tokens + size.output_tokens
        return Spend(tokens=max(0, tokens - average.tokens), nanocost=max(0, nanocost - average.nanocost))

    def reserved(self, tenant: str, account: CapAccount) -> Spend:
        """Return the sum of `beyond_average` for a tenant's running calls, and forget the calls that have finished.

        A call runs until its end is reported, which may be after its task was cancelled.
        """
        if not (sizes := self._sizes.get(tenant)):
            return NOTHING
        running_tasks = {task_id for (task_id, _), _ in self._table.executor.slots.calls(released=True)}
        total = NOTHING
        for task_id in list(sizes):
            if task_id in running_tasks:
                total += self.beyond_average(tenant, account, task_id)
            elif task_id not in self._table.tasks:
                del sizes[task_id]
        return total
