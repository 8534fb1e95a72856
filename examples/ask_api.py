"""Call an HTTP API on each row, with your own client.

wsaios batch run examples/reviews.csv --handler examples.ask_api:ask --map prompt=text --out asked.jsonl

Let HTTP errors propagate, because WSAIOS uses them to detect rate limits and outages.
"""

import os

import httpx

# All rows share the client, because creating one costs more than a call.
client = httpx.AsyncClient(
    base_url=os.environ.get("OPENAI_BASE_URL", "https://api.openai.com/v1"),
    headers={"authorization": f"Bearer {os.environ['OPENAI_API_KEY']}"},
    timeout=60,
    limits=httpx.Limits(max_connections=None),  # --running sets the limit
)


async def ask(prompt: str) -> str:
    """Return the model's answer."""
    question = {"model": "gpt-6-luna", "messages": [{"role": "user", "content": prompt}]}
    answer = await client.post("/chat/completions", json=question)
    answer.raise_for_status()
    text: str = answer.json()["choices"][0]["message"]["content"]
    return text
