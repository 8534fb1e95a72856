"""The manual's declaration for each cloud runs a batch through an outage and renewed keys, and counts what is billed.

Every request goes to a local imitation, and the only programs on the PATH are imitations too.
"""

import os
import re
import shlex
import sys
import tomllib
from collections import Counter
from pathlib import Path
from threading import Lock
from typing import NamedTuple
from urllib.parse import urlsplit

import pytest
from genai_prices import Usage, calc_price

from tests.acceptance.model_service import Reply, error, model_service
from wsaios import Scheduler
from wsaios.inference.endpoints.server import Server

MANUAL = Path(__file__).parents[3] / "docs/how-to/choose-a-provider.md"
ROWS = 120
ANSWERS_PER_KEY = 35
GUIDE = "\n".join(f"Rule {n}: a ticket about subject {n} goes to the team that owns it." for n in range(100))
EMPTY = Reply(200, {"choices": [{"message": {"content": None}, "finish_reason": "stop"}]})
PROGRAM = """#!/bin/sh
[ "$*" = {arguments} ] || exit 1
read token < token
echo "$token"
"""


class Cloud(NamedTuple):
    """How a service behaves. `priced_as` is its provider and model in genai-prices."""

    path: str
    asked: str
    answers_as: str
    priced_as: tuple[str, str]
    outage: Reply
    expired: Reply | None = None
    program: str = ""
    arguments: str = ""
    marker: str = ""


CLOUDS = {
    "entra": Cloud(
        "/openai/v1",
        "DEPLOYMENT",
        "gpt-6-luna-2026-09-22",
        ("azure", "gpt-6-luna"),
        error(500, "The server had an error."),
        error(401, "The access token has expired."),
        "az",
        "account get-access-token --resource https://cognitiveservices.azure.com --query accessToken --output tsv",
        "prompt_cache_breakpoint",
    ),
    "bedrock": Cloud(
        "/openai/v1",
        "global.openai.gpt-6-luna",
        "openai.gpt-6-luna",
        ("aws", "global.openai.gpt-6-luna"),
        error(503, "Bedrock is unable to process your request.", **{"retry-after-ms": "10"}),
        error(403, "Bearer Token has expired"),
        "python3",
        "-c from aws_bedrock_token_generator import provide_token; print(provide_token(region='us-east-1'))",
        "prompt_cache_breakpoint",
    ),
    "vertex": Cloud(
        "/v1/projects/PROJECT/locations/global/endpoints/openapi",
        "google/gemini-3.5-flash",
        "google/gemini-3.5-flash",
        ("google", "gemini-3.5-flash"),
        error(502, "Bad gateway."),
        Reply(401, [{"error": {"code": 401, "message": "Invalid credentials.", "status": "UNAUTHENTICATED"}}]),
        "gcloud",
        "auth print-access-token",
    ),
    "router": Cloud(
        "/api/v1",
        "anthropic/claude-haiku-4.5",
        "anthropic/claude-4.5-haiku-20251001",
        ("openrouter", "anthropic/claude-haiku-4.5"),
        EMPTY,
        marker="cache_control",
    ),
}


class Imitation:
    """Fails 8 calls after the 15th answer. Its key expires regularly, and the next is issued only after 6 refusals."""

    def __init__(self, cloud):
        self.cloud = cloud
        self.answered = Counter()
        self.bill = 0.0
        self.renewals = 0
        self.read_tokens = 0
        self._lock = Lock()
        self._failures_left = 8
        self._refusals = 0
        self._cached = set()
        self._issue_key()

    @property
    def key(self):
        return f"token-0123456789-{self.renewals}"

    def _issue_key(self):
        Path("token.new").write_text(f"{self.key}\n")
        Path("token.new").replace("token")

    def __call__(self, request):
        with self._lock:
            if (request.path, request.body["model"]) != (f"{self.cloud.path}/chat/completions", self.cloud.asked):
                return error(404, "No such route or model.")
            if request.headers.get("authorization") != f"Bearer {self.key}":
                self._refusals += 1
                if self._refusals == 6:
                    self._issue_key()
                return self.cloud.expired
            if self.answered.total() >= 15 and self._failures_left:
                self._failures_left -= 1
                return self.cloud.outage
            return self._answer(request.body["messages"][0]["content"])

    def _answer(self, content):
        parts = content if isinstance(content, list) else [{"text": content}]
        text = "".join(part["text"] for part in parts)
        marked = parts[0]["text"] if self.cloud.marker in parts[0] else ""
        read, written = (len(marked) // 4, 0) if marked in self._cached else (0, len(marked) // 4)
        self._cached.add(marked)
        self.read_tokens += read
        tokens = Usage(input_tokens=len(text) // 4, output_tokens=5, cache_read_tokens=read, cache_write_tokens=written)
        provider, model = self.cloud.priced_as
        cost = float(calc_price(tokens, model, provider_id=provider).total_price)
        details = {"cached_tokens": read, "cache_write_tokens": written}
        usage = {"prompt_tokens": tokens.input_tokens, "completion_tokens": 5, "prompt_tokens_details": details}
        if provider == "openrouter":
            cost = usage["cost"] = cost + 0.004  # a web search
        self.bill += cost
        self.answered[text] += 1
        if self.cloud.expired and self.answered.total() % ANSWERS_PER_KEY == 0:
            self.renewals += 1
            self._refusals = 0
        choice = {"message": {"role": "assistant", "content": "fine"}, "finish_reason": "stop"}
        return Reply(200, {"model": self.cloud.answers_as, "choices": [choice], "usage": usage})


def declarations():
    (block,) = (
        block for block in re.findall(r"```toml\n(.*?)```", MANUAL.read_text(), re.DOTALL) if "bedrock" in block
    )
    assert tomllib.loads(block)["models"].keys() == CLOUDS.keys()
    return block


@pytest.fixture
def service(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with model_service() as running:
        root = running.url.removesuffix("/v1")
        monkeypatch.setattr(Server, "url", lambda server, path: f"{root}{urlsplit(server.base_url).path}{path}")
        yield running


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="the imitations of the programs are shell scripts")
@pytest.mark.parametrize("name", CLOUDS)
async def test_a_batch_outlasts_an_outage_and_its_keys_and_records_the_bill(service, monkeypatch, capfd, name):
    cloud = CLOUDS[name]
    service.script = imitation = Imitation(cloud)
    monkeypatch.setenv("OPENROUTER_API_KEY", imitation.key)
    if cloud.program:
        Path(cloud.program).write_text(PROGRAM.format(arguments=shlex.quote(cloud.arguments)))
        Path(cloud.program).chmod(0o700)
    Path("wsaios.toml").write_text(declarations())

    async with Scheduler("sqlite:///work.db", config="wsaios.toml") as scheduler:
        rows = [{"prompt": f"{GUIDE}\nticket {n}"} for n in range(ROWS)]
        batch = await scheduler.submit_many(f"model/{name}", rows, max_attempts=1, max_cost=100)
        ended = (await batch.wait()).ended
        (usage,) = await scheduler.usage(batch=batch.id)

    assert ended == {"succeeded": ROWS}
    assert (len(imitation.answered), imitation.answered.total()) == (ROWS, ROWS)
    assert imitation.renewals == (3 if cloud.expired else 0)
    assert (imitation.read_tokens > 0.8 * ROWS * len(GUIDE) / 4) == bool(cloud.marker)
    assert usage.cost_usd == usage.cost == pytest.approx(imitation.bill, rel=1e-6)
    stored = b"".join(file.read_bytes() for file in Path().glob("work.db*") if file.is_file())
    assert b"token-0123456789" not in stored + str(capfd.readouterr()).encode()
