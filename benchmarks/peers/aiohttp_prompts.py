"""The baseline for prompts: a bare aiohttp loop that stores nothing until the end. Arguments: URL, concurrency."""

import asyncio
import csv
import json
import sys
from pathlib import Path

import aiohttp
import uvloop


async def ask_all(url: str, running: int, reviews: list[str]) -> list[str]:
    """Return the answer to each review."""
    answers, rows = [""] * len(reviews), enumerate(reviews)

    async def work(session: aiohttp.ClientSession) -> None:
        for at, review in rows:
            body = {"model": "gpt-4o-mini", "messages": [{"role": "user", "content": f"Sentiment of: {review}"}]}
            async with session.post(f"{url}/chat/completions", json=body) as response:
                answers[at] = (await response.json())["choices"][0]["message"]["content"]

    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)) as session:
        await asyncio.gather(*(work(session) for _ in range(running)))
    return answers


if __name__ == "__main__":
    with Path("reviews.csv").open(encoding="utf-8") as file:
        texts = [row["review"] for row in csv.DictReader(file)]
    results = uvloop.run(ask_all(sys.argv[1], int(sys.argv[2]), texts))
    Path("answers.jsonl").write_text("".join(f"{json.dumps({'result': each})}\n" for each in results), encoding="utf-8")
