"""Reachability in a directed graph."""

from collections.abc import Callable, Iterable


def reachable[N](roots: Iterable[N], links: Callable[[N], Iterable[N]]) -> set[N]:
    """Return every node that's one or more links away from a root. `links` returns the nodes that one links to."""
    reached: set[N] = set()
    to_visit = list(roots)
    while to_visit:
        for other in links(to_visit.pop()):
            if other not in reached:
                reached.add(other)
                to_visit.append(other)
    return reached
