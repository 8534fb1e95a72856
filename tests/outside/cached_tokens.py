"""Count the prompt tokens that three real llama.cpp servers take from their caches, with each kind of `balance`.

Usage: ``python -m tests.outside --install``, then ``python -m tests.outside.cached_tokens``
"""

import tempfile
from contextlib import ExitStack
from pathlib import Path
from random import Random

from tests.outside import servers
from tests.servers.wsaios_serve import Served

SERVERS = 3
CONVERSATIONS = 4
TURNS = 4
_WORDS = ("apple", "river", "stone", "cloud", "horse", "table", "light", "paper", "green", "north", "music", "bread")


def usages(service):
    """Yield the usage of each turn. The conversations take turns in a seeded random order."""
    rng = Random(1)
    turns = [[] for _ in range(CONVERSATIONS)] * TURNS
    rng.shuffle(turns)
    for messages in turns:
        messages.append({"role": "user", "content": " ".join(rng.choices(_WORDS, k=20 if messages else 150))})
        body = {"model": servers.MODEL, "messages": messages, "max_tokens": 1}
        yield service.http.post(f"{service.url}/v1/chat/completions", json=body).raise_for_status().json()["usage"]
        messages.append({"role": "assistant", "content": "Go on."})


def main():
    for balance in ("least_connections", "prefix"):
        with ExitStack() as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            urls = [stack.enter_context(servers.llama_cpp(folder)) for _ in range(SERVERS)]
            endpoints = ", ".join(f'{{ base_url = "{url}", running = 1 }}' for url in urls)
            config = f'[models.{servers.MODEL}]\nbalance = "{balance}"\nendpoints = [{endpoints}]\n'
            (folder / "wsaios.toml").write_text(config)
            counts = list(usages(stack.enter_context(Served(folder))))
        total = sum(usage["prompt_tokens"] for usage in counts)
        cached = sum(usage["prompt_tokens_details"]["cached_tokens"] for usage in counts)
        print(f"{balance}: {cached:,} of {total:,} prompt tokens were cached, and {total - cached:,} computed")


if __name__ == "__main__":
    main()
