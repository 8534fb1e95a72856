"""The built-in rules: transitive matches over links, and actions proposed by keywords in a goal."""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final, NotRequired, TypedDict

from wsaios.kernel.errors import InvalidInput

TRANSITIVE_WEIGHT: Final = 0.7
MAX_MATCHES: Final = 10_000
MAX_STEPS: Final = 100_000
_SOURCES: Final = {"goal": "GoalQueue.get_next", "state": "StateStore.snapshot", "relations": "RelationStore.query"}

# Each row: keywords, and the action proposed for a goal that contains any of them.
_PROPOSALS: Final = ((("提升", "增加"), "analyze"), (("降低", "减少"), "audit"))


class Match(TypedDict):
    """Two entities connected by a chain of two links, with a weight from 0 to 1."""

    src: str
    dst: str
    weight: float


class ActionProposal(TypedDict):
    """An action that the rules propose for a goal."""

    name: str
    priority: str


class RulesResult(TypedDict):
    """The result of `RuleEngine.run`. `truncated` is present, and True, only if a limit cut the matches short."""

    matches: list[Match]
    actions: list[ActionProposal]
    score: float
    truncated: NotRequired[bool]


class RuleEngine:
    """Evaluates the built-in rules. It has no state, so equal inputs give equal results."""

    def run(
        self, goal: Mapping[str, object], state: Mapping[str, object], relations: Mapping[str, object]
    ) -> RulesResult:
        """Evaluate the rules and return ``{"matches", "actions", "score"}``.

        Links a → b and b → c between three different entities give the match a → c with weight 0.7. Each pair appears
        once, in the order of the links. At most 100,000 pairs of links are examined and 10,000 matches returned; if
        either limit is exceeded, the result also has ``"truncated": True``.

        A goal that contains 提升 or 增加 proposes ``analyze``; one that contains 降低 or 减少 proposes ``audit``.
        The score is 0.5 if any action is proposed, plus half the largest match weight: 0, 0.35, 0.5 or 0.85.

        Args:
            goal: A goal from `GoalQueue.get_next`. The rules read its ``desc``.
            state: A snapshot from `StateStore.snapshot`. No built-in rule reads it.
            relations: A result of `RelationStore.query`. The rules read its ``links``.

        Raises:
            InvalidInput: an argument is not a mapping.
        """
        for name, value in (("goal", goal), ("state", state), ("relations", relations)):
            if not isinstance(value, Mapping):
                raise InvalidInput(name, f"must be a mapping, as {_SOURCES[name]} returns, not {type(value).__name__}")
        del state  # Part of the interface, but no built-in rule reads it.
        matches, truncated = _transitive(_targets(relations))
        desc = str(goal.get("desc", ""))
        actions: list[ActionProposal] = [
            {"name": name, "priority": "high"} for words, name in _PROPOSALS if any(word in desc for word in words)
        ]
        strongest = max((match["weight"] for match in matches), default=0.0)
        score = (0.5 if actions else 0.0) + strongest / 2
        result: RulesResult = {"matches": matches, "actions": actions, "score": score}
        if truncated:
            result["truncated"] = True
        return result


def _targets(relations: Mapping[str, object]) -> dict[str, dict[str, None]]:
    """Return the destinations of each source entity, ignoring link types and self-links."""
    targets: dict[str, dict[str, None]] = {}
    links = relations.get("links")
    for link in links if isinstance(links, list) else ():
        src, dst = link["src"], link["dst"]
        if src != dst:
            targets.setdefault(src, {})[dst] = None
    return targets


def _transitive(targets: dict[str, dict[str, None]]) -> tuple[list[Match], bool]:
    # Many paths may lead to few pairs, so limit the number of paths as well as the number of pairs.
    paths = ((src, dst) for src, middles in targets.items() for dst in _beyond(middles, targets))
    pairs: dict[tuple[str, str], None] = {}
    for src, dst in islice(paths, MAX_STEPS):
        if src != dst:
            pairs[src, dst] = None
        if len(pairs) > MAX_MATCHES:
            break
    truncated = len(pairs) > MAX_MATCHES or next(paths, None) is not None
    matches: list[Match] = [
        {"src": src, "dst": dst, "weight": TRANSITIVE_WEIGHT} for src, dst in islice(pairs, MAX_MATCHES)
    ]
    return matches, truncated


def _beyond(middles: dict[str, None], targets: dict[str, dict[str, None]]) -> Iterator[str]:
    for middle in middles:
        yield from targets.get(middle, ())
