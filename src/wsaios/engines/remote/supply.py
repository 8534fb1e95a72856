"""Sum up what the workers of a lane offer, as the slots, resources and handlers that the scheduler plans with."""

from collections import Counter, defaultdict
from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from wsaios.engines.remote.capacity import Capacity
from wsaios.engines.remote.messages import Offer
from wsaios.kernel.tasks.limit import MAX_AMOUNT, MILLION, TASKS, Limit
from wsaios.kernel.tasks.task import MODEL, HandlerVersion


class Supply(msgspec.Struct, frozen=True):
    """What a lane's workers offer together.

    Attributes:
        largest: The most of each resource that one worker has ever had.
        versions: The different versions of each handler, oldest first.
        workers: Their ids. Other workers with the same sums may suit other tasks.
    """

    slots: int = 0
    resources: dict[str, float] = {}
    handlers: dict[str, Offer] = {}
    largest: dict[str, int] = {}
    versions: dict[str, list[HandlerVersion]] = {}
    workers: frozenset[str] = frozenset()


def supply_of(workers: Sequence[Capacity], draining_calls: int, before: Supply) -> Supply:
    """Sum up the active workers. Calls that finish on draining workers keep their slots."""
    slots = sum(worker.slots for worker in workers)
    largest = dict(before.largest)
    total: Counter[str] = Counter()
    calls: Counter[str] = Counter()
    offers: dict[str, Offer] = {}
    models: defaultdict[str, set[str]] = defaultdict(set)
    versions: defaultdict[str, list[HandlerVersion]] = defaultdict(list)
    for worker in sorted(workers, key=lambda worker: worker.registration.started_s):
        for unit, amount in worker.resources.items():
            total[unit] += amount
            largest[unit] = max(amount, largest.get(unit, 0))
        # The description of the worker that started last wins, as it should during an upgrade.
        for name, offer in worker.registration.handlers.items():
            offers[name] = _with_announced(offer, offers.get(name))
            models[name].update(offer.spec.fingerprints[:1])
            calls[name] += min(worker.slots, worker.limits.get(name, worker.slots))
            version = HandlerVersion(offer.spec.required, offer.spec.accepts, offer.schema)
            if version not in versions[name]:
                versions[name].append(version)
    for name, fingerprints in models.items():
        if len(fingerprints) > 1:
            # While workers run different models under one name, an answer must not be reused as that of either.
            mixed = replace(offers[name].spec, fingerprints=("+".join(sorted(fingerprints)),))
            offers[name] = replace(offers[name], spec=mixed)
    # The scheduler pauses a task that needs more than its lane has. That must not happen because a worker is away.
    resources = {unit: min(MAX_AMOUNT, max(total[unit], most) / MILLION) for unit, most in largest.items()}
    if any(worker.registration.shares_limits for worker in workers):
        handlers = offers
    else:
        handlers = {name: _limited(offer, calls[name], slots) for name, offer in offers.items()}
    ids = frozenset(worker.worker for worker in workers)
    return Supply(slots + draining_calls, resources, handlers, largest, dict(versions), ids)


def _with_announced(offer: Offer, earlier: Offer | None) -> Offer:
    """Add the rate limits that a model's server has announced to another worker, and not yet to this one."""
    if earlier is None or earlier.spec.limit is None or not offer.spec.name.startswith(MODEL):
        return offer
    known = earlier.spec.limit
    limit = (offer.spec.limit or Limit(known.on)).over(Limit(known.on, rates=known.rates))
    options = replace(offer.spec.options, costs=offer.spec.options.costs or earlier.spec.options.costs)
    return replace(offer, spec=replace(offer.spec, limit=limit, options=options)) if known.rates else offer


def _limited(offer: Offer, calls: int, slots: int) -> Offer:
    """Limit a handler to the calls that its workers can run, so that its tasks leave the other workers' slots alone."""
    own = offer.spec.limit
    if calls >= slots and (own is None or TASKS not in own.running):
        return offer
    limit = Limit(f"handler:{offer.spec.name}", {TASKS: calls}).over(own)
    if limit.learn is not None:
        limit = replace(limit, learn=replace(limit.learn, most=max(calls, limit.learn.most)))
    return replace(offer, spec=replace(offer.spec, limit=limit))
