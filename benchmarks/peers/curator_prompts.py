"""Prompts through Bespoke Curator, with its rate limits set too high to matter. Arguments: URL, concurrency."""

import csv
import json
import os
import sys
import sysconfig
from pathlib import Path
from typing import Any


def stay_local(event: str, arguments: tuple[Any, ...]) -> None:
    """Refuse to look up any host but the benchmark's server."""
    if event == "socket.getaddrinfo" and arguments[0] != "127.0.0.1":
        raise PermissionError(f"the benchmark must not contact {arguments[0]}")


if __name__ == "__main__":
    sys.addaudithook(stay_local)
    # tiktoken would download the vocabulary that litellm ships.
    os.environ["TIKTOKEN_CACHE_DIR"] = f"{sysconfig.get_path('purelib')}/litellm/litellm_core_utils/tokenizers"
    from bespokelabs import curator

    with Path("reviews.csv").open(encoding="utf-8") as file:
        prompts = [f"Sentiment of: {row['review']}" for row in csv.DictReader(file)]
    settings = {
        "base_url": sys.argv[1],
        "max_concurrent_requests": int(sys.argv[2]),
        "max_requests_per_minute": 10**8,
        "max_tokens_per_minute": 10**12,
    }
    rows = curator.LLM(model_name="gpt-4o-mini", backend="openai", backend_params=settings)(prompts).dataset
    lines = (f"{json.dumps({'result': row['response']})}\n" for row in rows)
    Path("answers.jsonl").write_text("".join(lines), encoding="utf-8")
