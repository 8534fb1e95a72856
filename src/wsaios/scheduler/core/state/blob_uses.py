"""Record which tasks refer to which blobs, in the commit that accepts or finishes those tasks.

A blob is a large value, such as an attachment, that is stored apart from the tasks that refer to it.
"""

from collections.abc import Mapping

from wsaios.kernel.ports.ledger import Commit
from wsaios.kernel.storage import blobs
from wsaios.kernel.storage.chunks import tenant_key
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import MAX_PAYLOAD_BYTES, MODEL, Shard


def record_blob_uses(commit: Commit, shards: Mapping[int, Shard]) -> None:
    """Add to a commit the records of which blobs its tasks' arguments refer to.

    Also move each model result that exceeds the payload limit into a blob, and leave a reference in its place.
    """
    # Arguments can refer to a blob only if they contain this mark, which is cheap to look for.
    mark = blobs.MARK
    if payloads_with_blobs := [payload for payload in commit.payloads if mark in payload.data]:
        accepted = {task.id: task for task in commit.accepted}
        for payload in payloads_with_blobs:
            task = accepted[payload.id]
            tenant = shards[task.shard].tenant
            is_call = task.body.durable is not None and task.body.durable.parent
            holder = f"{task.id}{blobs.OF_CALL}" if is_call else str(task.id)
            record_use(commit, holder, [tenant_key(tenant, name) for name in blobs.names_in(payload.data)])
    if large_results := [result for result in commit.results if len(result.data) > MAX_PAYLOAD_BYTES]:
        outcomes = {outcome.id: outcome for outcome in commit.ended}
        for result in large_results:
            outcome = outcomes[result.id]
            # The core itself reads the results of workflow steps from the ledger, so those stay where they are.
            if outcome.body.step is None and shards[outcome.shard].handler.startswith(MODEL):
                key = tenant_key(shards[outcome.shard].tenant, blobs.Blob.of(result.data).name)
                record_use(commit, f"{result.id}/result", [key])
                commit.records += blobs.writing(key, 0, result.data)
                result.data = blobs.STORED_RESULT + key.encode()


def record_use(commit: Commit, holder: str, keys: list[str]) -> None:
    """Record that a task, a result or a message refers to the blobs with these keys, so that pruning keeps them."""
    if keys:
        commit.records.append(RecordChange(blobs.USES, holder, "\n".join(keys).encode()))
        commit.records += [blobs.touching(key, commit.now_us) for key in keys]
