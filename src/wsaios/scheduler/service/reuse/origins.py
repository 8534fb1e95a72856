"""Decide whether a stored answer came from an endpoint that its model still uses, so that it may be reused.

An *entry* of the index of answers records one row's request to a model, and later its answer. It is found by a *digest*
of the request and of the model's *fingerprint*, which identifies the model's settings and all its endpoints.

The fingerprint changes when an endpoint is added or removed. So a request is also looked up under the fingerprints of
each present endpoint alone, and of every set of endpoints that has included one of them.

A name such as ``anthropic:NAME`` can be read with or without its prefix. The *other reading* is the same model on the
same servers, so its answers always count.

An endpoint's answer is reused while its weight is above 0. If it answered as a failover, it only has to be listed.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from wsaios.kernel.batches.answer_index import IndexEntry, Origin
from wsaios.kernel.batches.reuse import ENDPOINT_SETS
from wsaios.kernel.ports.ledger import FactsOf, Reads
from wsaios.scheduler.service.reuse.digests import ModelScope, Request


class Origins:
    """Builds the index entries for requests to one model, and decides which entries of other batches may answer them.

    `jobs` has the open provider batches whose answers may be waited for, by token, each with the endpoint that has it.
    `scope.model` is the model's present fingerprint, not its name.

    Attributes:
        aliases: For an entry's digest, its digests under other endpoints, if any, each with their fingerprint.
    """

    def __init__(self, reads: Reads, scope: ModelScope, jobs: Mapping[str, Origin | None]) -> None:
        self._scope = scope
        self._jobs = jobs
        endpoints = scope.serving.endpoints
        self._all_endpoints = {endpoint.id for endpoint in endpoints}
        # The endpoints with a weight. The others are only for failover.
        self._regular_endpoints = {endpoint.id for endpoint in endpoints if endpoint.weighted}
        # Each endpoint under the fingerprint that the model would have with that endpoint alone.
        self._endpoint_by_fingerprint = {endpoint.alone: endpoint.id for endpoint in endpoints if endpoint.alone}
        sets = reads.asked(FactsOf(ENDPOINT_SETS)).facts if self._endpoint_by_fingerprint else ()
        related = {fingerprint for fingerprint, members in sets if not self._all_endpoints.isdisjoint(members)}
        self._other_fingerprints = (related | self._endpoint_by_fingerprint.keys()) - {scope.model}
        if scope.serving.other_reading:
            self._other_fingerprints.add(scope.serving.other_reading)
        self.aliases: dict[str, dict[str, str]] = {}

    def entry(self, batch: int, task: int, handler: str, request: Request) -> IndexEntry:
        """Return the entry of a row's request. Its `occurrence`, the number of equal requests before it, is still 0."""
        entry = self._scope.entry(batch, task, handler, request)
        if self._other_fingerprints:
            self.aliases[entry.digest] = {
                self._scope.digest(request, fingerprint): fingerprint for fingerprint in self._other_fingerprints
            }
        return entry

    def offer(self, own: IndexEntry, other: IndexEntry) -> IndexEntry | None:
        """Return `other`, with its origin filled in, if the row of `own` may reuse its answer. Otherwise return None.

        `own` is the entry of the row that is being looked up, and `other` is another batch's for the same request.
        """
        completion = other.completion
        if completion is None and other.job not in self._jobs:
            return None
        origin = (self._jobs[other.job] if completion is None else completion.origin) or Origin()
        # A `shared` answer went through the model's cache, so it may be a copy of the answer to an equal request. A row
        # with an `occurrence` repeats an earlier request of its batch, and needs its own answer if there is no cache.
        if origin.shared and own.occurrence and not self._scope.serving.cache:
            return None
        fingerprint = self.aliases.get(own.digest, {}).get(other.digest, "")
        is_other_reading = bool(fingerprint) and fingerprint == self._scope.serving.other_reading
        if is_other_reading or (not origin.endpoint and other.digest == own.digest):
            return other
        # The answer names no endpoint, so infer it from the fingerprint under which the entry was stored.
        if not origin.endpoint:
            if (sole_endpoint := self._endpoint_by_fingerprint.get(fingerprint)) is None:
                return None  # an earlier release did not record which of several endpoints answered
            origin = replace(origin, endpoint=sole_endpoint)
        # The endpoint must still be the model's. If it is now only for failover, it must have answered as such.
        if self._all_endpoints and origin.endpoint not in (
            self._all_endpoints if origin.failover else self._regular_endpoints
        ):
            return None
        return other if completion is None else replace(other, completion=replace(completion, origin=origin))
