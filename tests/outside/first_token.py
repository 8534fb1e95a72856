"""Time a chat's first token on a real llama.cpp with four slots: idle, beside a batch, and after the server's restart.

The service has the configuration of docs/how-to/serve-your-own-models.md. This fails if a chat waits for a row.

Usage: ``python -m tests.outside.first_token``
"""

import json
import re
import statistics
import sys
import tempfile
import time
from pathlib import Path

import httpx

from tests.outside import servers
from tests.servers.postgres import free_port
from tests.servers.wsaios_serve import Served

HOW_TO = servers.ROOT / "docs" / "how-to" / "serve-your-own-models.md"
SLOTS = 4
CHATS = 5
_ROWS = 40
_ROW_TOKENS = 900
"""A row lasts longer than the chats that are timed beside it."""
_WAIT_S = 90
_CHAT = "/v1/chat/completions"


def configuration(url):
    """Return the how-to's configuration for one model server, with this server's address."""
    _, section = HOW_TO.read_text(encoding="utf-8").split("## One server")
    return re.search(r"```toml\n(.*?)```", section, re.DOTALL)[1].replace("http://127.0.0.1:8080/v1", url)


def request(text, **fields):
    return {"model": "chat", "messages": [{"role": "user", "content": text}], **fields}


def first_token_s(service, number):
    body = request(f"{number}. Name a large city.", stream=True, max_tokens=2)
    begun_s = time.monotonic()
    with service.http.stream("POST", service.url + _CHAT, json=body) as response:
        events = (line.removeprefix("data: ") for line in response.raise_for_status().iter_lines())
        for event in events:
            if event.startswith("{") and json.loads(event)["choices"][0]["delta"].get("content"):
                taken_s = time.monotonic() - begun_s
                list(events)
                return taken_s
    raise RuntimeError("the chat got no token")


def start_batch(service):
    lines = []
    for row in range(_ROWS):
        body = request(f"Write story {row}.", max_tokens=_ROW_TOKENS, ignore_eos=True)
        lines.append(json.dumps({"custom_id": str(row), "method": "POST", "url": _CHAT, "body": body}))
    upload = {"data": {"purpose": "batch"}, "files": {"file": ("rows.jsonl", "\n".join(lines))}}
    file = service.http.post(f"{service.url}/v1/files", **upload).raise_for_status().json()
    batch = {"input_file_id": file["id"], "endpoint": _CHAT, "completion_window": "24h"}
    service.http.post(f"{service.url}/v1/batches", json=batch).raise_for_status()


def generating(url):
    """Return how many of the server's slots are generating tokens."""
    slots = httpx.get(url.removesuffix("/v1") + "/slots", trust_env=False, timeout=_WAIT_S).raise_for_status().json()
    return sum(bool(slot["is_processing"] and slot["next_token"][0]["n_decoded"]) for slot in slots)


def wait_for_rows(url):
    """Wait until the batch uses every slot but one."""
    until_s = time.monotonic() + _WAIT_S
    while (rows := generating(url)) < SLOTS - 1:
        if time.monotonic() > until_s:
            raise RuntimeError(f"the batch runs only {rows} rows")
        time.sleep(0.2)


def rows_ended(service):
    (batch,) = service.http.get(f"{service.url}/v1/batches").raise_for_status().json()["data"]
    return batch["request_counts"]["completed"] + batch["request_counts"]["failed"]


def time_chats(label, service):
    times_s = [first_token_s(service, number) for number in range(CHATS)]
    print(f"{label}: median {statistics.median(times_s):.2f} s, longest {max(times_s):.2f} s", flush=True)


def chats_pass_rows(label, service):
    """Time some chats, and return whether no row ended meanwhile, so that none can have waited for one."""
    before = rows_ended(service)
    time_chats(label, service)
    return rows_ended(service) == before


def main():
    servers.install()
    port = free_port()
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        (folder / "wsaios.toml").write_text(configuration(f"http://127.0.0.1:{port}/v1"))
        with Served(folder, env={"NO_PROXY": "127.0.0.1", "no_proxy": "127.0.0.1"}) as service:
            with servers.llama_cpp(folder, SLOTS, port) as url:
                time_chats("warming up", service)
                time_chats("idle", service)
                start_batch(service)
                wait_for_rows(url)
                passed = chats_pass_rows("beside a batch", service)
            with servers.llama_cpp(folder, SLOTS, port) as url:
                passed &= chats_pass_rows("at once after a restart", service)
                wait_for_rows(url)
                passed &= chats_pass_rows("beside the resumed batch", service)
                service.kill()
    print("No chat waited for a row." if passed else "A chat may have waited for a row.")
    return int(not passed)


if __name__ == "__main__":
    sys.exit(main())
