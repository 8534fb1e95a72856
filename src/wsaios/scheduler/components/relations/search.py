"""Graph searches over a function that yields the entities next to one."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import count, islice
from typing import Final

from wsaios.kernel.errors import InvalidInput

Adjacent = Callable[[str], Iterable[str]]
MAX_STEPS: Final = 1_000_000
"""The number of links that one search for paths may follow. It runs on the scheduler's thread."""


def hops_from(start: str, adjacent: Adjacent, depth: int) -> dict[str, int]:
    """Return the other entities within `depth` hops of `start`, each with its distance, in breadth-first order."""
    hops = {start: 0}
    frontier = [start]
    for distance in range(1, depth + 1):
        frontier = list(
            dict.fromkeys(neighbour for eid in frontier for neighbour in adjacent(eid) if neighbour not in hops)
        )
        if not frontier:
            break
        hops.update(dict.fromkeys(frontier, distance))
    del hops[start]
    return hops


def simple_paths(
    start: str, adjacent: Adjacent, distances_to_end: Mapping[str, int], max_depth: int, limit: int
) -> list[list[str]]:
    """Return up to `limit` shortest paths without cycles, by iterative deepening.

    `distances_to_end` has each entity's number of links to the paths' end, which therefore has the distance 0.

    Raises:
        InvalidInput: the search exceeds `MAX_STEPS`.
    """
    steps = count()

    def extended(path: list[str], links_left: int) -> Iterator[list[str]]:
        """Yield the continuations of `path` that reach the end in exactly `links_left` more links."""
        if distances_to_end[path[-1]] == 0:
            if links_left == 0:
                yield path
            return
        next_entities = []
        for neighbour in adjacent(path[-1]):
            if next(steps) == MAX_STEPS:
                raise InvalidInput("paths", f"the search follows over {MAX_STEPS:,} links; lower max_depth or limit")
            if distances_to_end.get(neighbour, links_left) < links_left and neighbour not in path:
                next_entities.append(neighbour)
        for neighbour in dict.fromkeys(next_entities):
            yield from extended([*path, neighbour], links_left - 1)

    lengths = range(distances_to_end[start], max_depth + 1) if distances_to_end.get(start) else ()
    return list(islice((path for length in lengths for path in extended([start], length)), limit))
