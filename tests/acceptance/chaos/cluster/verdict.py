"""Compare what the client was told, what the handlers did, and what the ledger holds."""

from collections import Counter
from dataclasses import dataclass

from wsaios.kernel.states import State


@dataclass
class Evidence:
    """What is known after a fault. Tasks are named by their argument `n`.

    Attributes:
        results: What the client received for each acknowledged task, of this round and all earlier ones.
        ends: The ledger's outcomes, read with plain SQL.
        histories: The states that each task of this round has passed through.
        calls: This round's handler calls, in the order of their start.
        held: The tasks that were running when the fault began.
        lost_hosts: The workers that the fault killed or cut off.
    """

    results: dict[int, object]
    ends: list
    histories: dict[int, list[str]]
    calls: list[dict]
    held: set[int]
    lost_hosts: set[str]


def violations(seen):
    """Return one sentence for each rule that is broken."""
    stored = {end.n: end.result for end in seen.ends if end.state == State.SUCCEEDED}
    last = {call["n"]: call for call in seen.calls}
    kept = Counter(call["n"] for call in seen.calls if call["host"] not in seen.lost_hosts)
    broken = {
        "were acknowledged but have no result": [n for n in seen.results if n not in stored],
        "have a wrong result": [n for n, result in stored.items() if result["square"] != n * n],
        "have two outcomes": [n for n, count in Counter(end.n for end in seen.ends).items() if count > 1],
        "have not succeeded exactly once": [
            n for n, states in seen.histories.items() if states.count("succeeded") != 1
        ],
        "have another result than the client received": [n for n in stored if stored[n] != seen.results.get(n)],
        "have the result of a replaced call": [
            n for n in seen.held & {*stored} if stored[n]["call"] != last[n]["call"]
        ],
        "ran again although their worker was healthy": [n for n, count in kept.items() if count > 1],
    }
    return [f"{len(tasks)} tasks {what}, such as n={min(tasks)}" for what, tasks in broken.items() if tasks]
