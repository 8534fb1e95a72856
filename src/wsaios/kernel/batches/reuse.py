"""The values with which a batch takes over the answers that other batches have paid for."""

from collections.abc import Mapping, Sequence
from functools import lru_cache
from hashlib import blake2b
from typing import Any, Final

import msgspec

from wsaios.kernel.batches.answer_index import IndexEntry, Origin
from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.models.cascade import TrainingRole
from wsaios.kernel.tasks.task import HandlerSpec, Shard

AWAITS_PROVIDER: Final = "waiting for the answer that a provider owes to another batch for the same request"
DEFAULTS_SEPARATOR: Final = "@"
"""In a model's fingerprint, it stands before the digests of the settings that a row could also give."""
ENDPOINT_SETS: Final = "answers.endpoints"
"""The fact component that has, for each model with several endpoints, its fingerprint and their ids."""
WRITTEN: Final = "written"
"""Stands for the digest of a file that a function has written, which is therefore not its code."""
_SERVING: Final = "serving:"
_SUFFIX: Final = "\x1f"


class Endpoint(msgspec.Struct, frozen=True, array_like=True):
    """One server of a model, with the name that it knows the model by.

    Attributes:
        id: A digest of the address and the name.
        name: A digest of the name.
        weighted: Whether its weight is above 0.
        alone: The fingerprint that the model would have with only this endpoint; empty if there is none.
    """

    id: str
    name: str
    weighted: bool
    alone: str = ""


class Serving(msgspec.Struct, frozen=True):
    """The settings of a model that leave its requests alone, but decide which earlier answers it may take.

    Attributes:
        other_reading: The fingerprint of the same model on the same servers, under another reading of its declaration.
    """

    endpoints: tuple[Endpoint, ...] = ()
    cache: bool = False
    other_reading: str | msgspec.UnsetType = msgspec.UNSET

    def fingerprints(self) -> tuple[str, ...]:
        """Return what to append to the model's `HandlerSpec.fingerprints`."""
        return (_SERVING + msgspec.json.encode(self).decode(),) if self.endpoints or self.cache else ()


def split_serving(fingerprints: Sequence[str]) -> tuple[Sequence[str], Serving]:
    """Return a model's fingerprints without its `Serving`, and that."""
    if fingerprints and fingerprints[-1].startswith(_SERVING):
        return fingerprints[:-1], msgspec.json.decode(fingerprints[-1].removeprefix(_SERVING), type=Serving)
    return fingerprints, Serving()


def model_in(fingerprints: Sequence[str]) -> tuple[str, str]:
    """Return the fingerprint of a model without the settings that a row could also give, and the digests of those."""
    own = next((fingerprint for fingerprint in fingerprints if DEFAULTS_SEPARATOR in fingerprint), fingerprints[0])
    model, _, defaults = own.partition(DEFAULTS_SEPARATOR)
    return model, defaults


@lru_cache(maxsize=256)
def model_and_server(fingerprints: tuple[str, ...]) -> str:
    """Return a digest of a model's settings and of the endpoints that get its calls; empty if they are not known."""
    if not fingerprints:
        return ""
    own, serving = split_serving(fingerprints)
    model, defaults = model_in(own)
    # An endpoint for failover does not make it another model.
    answering = sorted(endpoint.alone or model + endpoint.id for endpoint in serving.endpoints if endpoint.weighted)
    return blake2b(" ".join([*(answering or [model]), defaults]).encode(), digest_size=8).hexdigest()


def mixed_models(meta: Mapping[str, Any]) -> list[str]:
    """Return the handlers of a batch whose model or server was changed while its rows were answered."""
    return [handler for handler, models in meta.get("answered_by", {}).items() if len(models) > 1]


def mixed_models_warning(batch: str, handlers: Sequence[str]) -> str:
    """Return a summary's warning for a batch that has `mixed_models`."""
    cause = f"the configuration of {' and '.join(handlers)} changed while {batch} ran"
    return f"warning: {cause}, so it has mixed the answers of two models or servers"


class Sources(msgspec.Struct, frozen=True):
    """The batches whose answers a step may take: those below `runs`, unless their names are in `other_steps`."""

    runs: tuple[str, ...]
    other_steps: tuple[str, ...] = ()


class Calls(msgspec.Struct, frozen=True):
    """What a look-up has to know if its tasks are model calls that the functions of a batch's rows have made.

    Attributes:
        batch: The batch of those rows, which gets the entries.
        rows: By call, the id of its row; 0 if that is not known.
        replaces: For each call that asks again, the earlier one whose answer was rejected.
        replaced_batch: If the calls are those of a ``call_many`` that asks again, its earlier batch and its own.
    """

    batch: int
    rows: dict[int, int]
    replaces: dict[int, int]
    replaced_batch: tuple[int, int] | None


def bound_handler(handler: str) -> str:
    """Return the `IndexEntry.handler` of a call's second entry, which is bound to the call's row."""
    return f"{handler}{_SUFFIX}row"


def entry_handler(handler: str, later_stages: Sequence[str]) -> str:
    """Return the `IndexEntry.handler` of a row's stage. It differs for each stage of a model that has several."""
    repeats = later_stages.count(handler)
    return f"{handler}{_SUFFIX}{repeats}" if repeats else handler


def handler_in(entry: IndexEntry) -> str:
    """Return the handler of the model that an entry's request went to."""
    return entry.handler.partition(_SUFFIX)[0]


class LookUp(msgspec.Struct, frozen=True):
    """The core's request to find out what ready rows of a batch will ask their model, and who has asked that before.

    Attributes:
        round: The result is void if the core has begun another round meanwhile.
        expensive: With a cheap model, the spec of the other one.
        jobs: The tenant's open jobs at providers, by token, each with the endpoint that has it.
        sources: The batches whose answers it may take; None for all of the tenant.
        later_stages: The handlers that follow the rows' stage, which is the same for all.
        function_scope: If that stage is a function, the batch's metadata of this name; otherwise empty.
    """

    shard: Shard
    tasks: list[int]
    round: int
    definition: BatchDefinition
    spec: HandlerSpec
    expensive: HandlerSpec | None
    jobs: dict[str, Origin | None]
    sources: Sources | None = None
    calls: Calls | None = None
    later_stages: tuple[str, ...] = ()
    function_scope: str = ""

    @property
    def batch(self) -> int:
        """The id of the batch that gets the entries."""
        return self.shard.batch if self.calls is None else self.calls.batch


class FoundRow(msgspec.Struct, gc=False):
    """What a look-up has found for one row.

    Attributes:
        entry: The row's own entry for the index; None if no request can be made from it.
        source: Another batch's entry with a valid answer, which is then `result`.
        job: Without such an entry, the token of an open job that has the same request.
        cascade_key: In a batch with a cheap model, the row's `CascadeRow.key`.
        role: If `source` took part in a cascade, its `CascadeRow.training`; otherwise ``reused``.
        bound_entry: For a function's call, a second entry for its answer, which only the same row finds.
        other_entries: For such a call, entries without an answer that have to be stored too.
        replaces_truncated: Whether such a call asks again for an answer that was cut off.
    """

    task: int
    entry: IndexEntry | None
    source: IndexEntry | None = None
    result: bytes = b""
    thinking: str = ""
    job: str = ""
    cascade_key: int = 0
    role: TrainingRole = "reused"
    bound_entry: IndexEntry | None = None
    other_entries: tuple[IndexEntry, ...] = ()
    replaces_truncated: bool = False

    @property
    def origin(self) -> Origin | None:
        """The origin of the answer that was found."""
        completion = None if self.source is None else self.source.completion
        return None if completion is None else completion.origin


def waits_for_jobs(*, provider_batch: bool, out: object, other_out: object) -> bool:
    """Return whether a batch that reuses answers waits for those that a provider still owes to another batch."""
    return provider_batch or (bool(out) and out == other_out)


def pays_again_note(other: object) -> str:
    """Return the warning for a batch that sends requests which the batch `other` has at a provider."""
    return f"some rows are already at the provider for {other}, and this run pays for them again"


def files_key(batch: str, page: int, *, is_kept: bool = False) -> str:
    """Return the `StoredText.key` of a list of files that a batch's functions have read, or those of its kept rows."""
    return f"{batch}/{'kept_files' if is_kept else 'files'}/{page}"
