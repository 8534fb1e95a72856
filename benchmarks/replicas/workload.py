"""Generated callers and rows. With the same seed, every router gets the same requests from each caller."""

from collections.abc import Iterator
from dataclasses import dataclass
from random import Random
from typing import Any, Final

from benchmarks.replicas.server import TOKEN_CHARS

Range = tuple[int, int]
Body = dict[str, Any]


@dataclass(frozen=True)
class Tenant:
    """Callers that share a key and a system text. Each waits for its answer, and pauses. Sizes are in tokens."""

    name: str
    callers: int
    system: int
    opening: Range
    answer: Range
    turns: Range = (1, 1)
    follow_up: Range = (0, 0)
    pause_s: Range = (0, 1)

    def requests(self, rng: Random) -> Iterator[Body]:
        """Yield the requests of one caller, conversation after conversation."""
        system = _message("system", self.system, Random(self.name))
        while True:
            messages = [system, _message("user", rng.randint(*self.opening), rng)]
            for _ in range(rng.randint(*self.turns)):
                answer_tokens = rng.randint(*self.answer)
                yield {"model": "chat", "messages": [*messages], "max_tokens": answer_tokens, "user": self.name}
                messages.append(_message("assistant", answer_tokens, rng))
                messages.append(_message("user", rng.randint(*self.follow_up), rng))


@dataclass(frozen=True)
class Scene:
    """Who calls, and the relative speed of each server."""

    tenants: tuple[Tenant, ...]
    has_batch: bool = False
    speeds: tuple[float, ...] = (1, 1, 1, 1)


CHATS: Final = Tenant("chats", 40, 500, (500, 1500), (80, 400), turns=(2, 8), follow_up=(500, 1000), pause_s=(10, 40))
AGENTS: Final = Tenant(
    "agents", 20, 6000, (2000, 20_000), (50, 300), turns=(8, 24), follow_up=(800, 2400), pause_s=(1, 5)
)
BATCH: Final = Tenant("batch", 56, 500, (500, 500), (300, 1500), pause_s=(0, 0))
"""Its callers send the rows to a router that takes no batches. They are as many as WSAIOS allows rows by default."""
_LONG: Final = Tenant("long", 64, 500, (12_000, 20_000), (50, 150))
_SHORT: Final = Tenant("short", 64, 500, (500, 1000), (50, 150))
SCENES: Final = {
    "day": Scene((CHATS, AGENTS)),
    "slow": Scene((CHATS, AGENTS), speeds=(1 / 3, 1, 1, 1)),
    "batch": Scene((CHATS, AGENTS), has_batch=True),
    "greedy": Scene((CHATS, _LONG, _SHORT), has_batch=True),
}


def _message(role: str, tokens: int, rng: Random) -> dict[str, str]:
    return {"role": role, "content": rng.randbytes(tokens * TOKEN_CHARS // 2).hex()}
