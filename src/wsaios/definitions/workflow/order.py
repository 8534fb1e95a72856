"""Topological order, critical paths, cycles and reachability in the graph of steps.

The order follows A. B. Kahn, "Topological sorting of large networks", CACM 5(11), 1962. A heap of the ready steps makes
it deterministic, at a cost of O(V log V + E).
"""

from collections import deque
from collections.abc import Sequence
from heapq import heappop, heappush
from itertools import batched
from typing import NamedTuple

Links = Sequence[Sequence[int]]
"""Adjacency lists: for each step number, the numbers of the linked steps."""


class StepOrder(NamedTuple):
    """Step numbers in topological order, and each step's depth from 0. Steps in or after a cycle are omitted."""

    steps: list[int]
    depth: list[int]


def children_of(parents: Links) -> list[list[int]]:
    """Return each step's children, given each step's parents."""
    children: list[list[int]] = [[] for _ in parents]
    for number, own_parents in enumerate(parents):
        for parent in own_parents:
            children[parent].append(number)
    return children


def ordered(parents: Links, children: Links) -> StepOrder:
    """Sort the steps topologically. Among ready steps, the first defined goes first.

    A step's depth is the number of steps before it on the longest path to it.
    """
    left = [len(own_parents) for own_parents in parents]
    heap = [number for number, count in enumerate(left) if not count]
    depth = [0] * len(left)
    steps: list[int] = []
    while heap:
        number = heappop(heap)
        steps.append(number)
        below = depth[number] + 1
        for child in children[number]:
            depth[child] = max(depth[child], below)
            left[child] -= 1
            if not left[child]:
                heappush(heap, child)
    return StepOrder(steps, depth)


def heights(order: Sequence[int], children: Links, weights: Sequence[float]) -> list[float]:
    """Return the length of the longest path from each step to the end, including the step itself.

    `order` must list parents before their children.
    """
    height = [0.0] * len(weights)
    for number in reversed(order):
        below = [height[child] for child in children[number]]
        height[number] = weights[number] + (max(below) if below else 0.0)
    return height


def cycles(parents: Links, children: Links) -> list[list[int]]:
    """Return one cycle for each group of mutually dependent steps: the shortest through its lowest-numbered step.

    A cycle lists step numbers and repeats its first step at the end. Each step depends on the one before it.
    """
    done = set(ordered(parents, children).steps)
    left = [number for number in range(len(parents)) if number not in done]
    shortest_cycles = []
    for group in _groups(left, children, done):
        first = min(group)
        if len(group) > 1 or first in children[first]:
            shortest_cycles.append(_shortest(first, group, children))
    return sorted(shortest_cycles)


def _groups(left: list[int], children: Links, done: set[int]) -> list[set[int]]:
    """Return the strongly connected components.

    Source: R. Tarjan, "Depth-first search and linear graph algorithms", 1972.
    """
    index: dict[int, int] = {}
    low: dict[int, int] = {}
    stack: list[int] = []
    on_stack: set[int] = set()
    groups: list[set[int]] = []
    for root in left:
        if root in index:
            continue
        path = [(root, iter(children[root]))]
        index[root] = low[root] = len(index)
        stack.append(root)
        on_stack.add(root)
        while path:
            number, rest = path[-1]
            child = next((candidate for candidate in rest if candidate not in done), None)
            if child is None:
                path.pop()
                if path:
                    low[path[-1][0]] = min(low[path[-1][0]], low[number])
                if low[number] == index[number]:
                    groups.append(_popped(stack, on_stack, number))
            elif child not in index:
                index[child] = low[child] = len(index)
                stack.append(child)
                on_stack.add(child)
                path.append((child, iter(children[child])))
            elif child in on_stack:
                low[number] = min(low[number], index[child])
    return groups


def _popped(stack: list[int], on_stack: set[int], until: int) -> set[int]:
    group: set[int] = set()
    while until not in group:
        group.add(stack.pop())
    on_stack -= group
    return group


def _shortest(first: int, group: set[int], children: Links) -> list[int]:
    before: dict[int, int] = {}
    waiting = deque([first])
    while first not in before:
        number = waiting.popleft()
        for child in children[number]:
            if child in group and child not in before:
                before[child] = number
                waiting.append(child)
    path = [first]
    while len(path) == 1 or path[-1] != first:
        path.append(before[path[-1]])
    return path[::-1]


def unreached(
    parents: Links, order: Sequence[int], queries: dict[int, list[int]], chunk: int = 8_192
) -> set[tuple[int, int]]:
    """Return the (step, target) pairs from `queries` in which the step does not depend on the target, even indirectly.

    `queries` maps each step to its targets. The time stays near linear even with many queries, because a step's
    ancestors are held in one bit mask that covers up to `chunk` targets per pass.
    """
    targets = sorted({target for asked in queries.values() for target in asked})
    missing: set[tuple[int, int]] = set()
    for some in batched(targets, chunk, strict=False):
        bits = {target: 1 << position for position, target in enumerate(some)}
        reach = [0] * len(parents)
        for number in order:
            mask = 0
            for parent in parents[number]:
                mask |= reach[parent] | bits.get(parent, 0)
            reach[number] = mask
            for target in queries.get(number, ()):
                if target in bits and not mask & bits[target]:
                    missing.add((number, target))
    return missing
