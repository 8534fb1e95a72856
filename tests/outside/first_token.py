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
    """Return the first configuration of the how-to, with this server's address."""
    return re.search(r"```toml.*?\n(.*?)```", HOW_TO.read_text(), re.DOTALL)[1].replace("http://127.0.0.1:8080/v1", url)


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
    """Return the server's own ids of the requests that are generating tokens in its slots."""
    slots = httpx.get(url.removesuffix("/v1") + "/slots", trust_env=False, timeout=_WAIT_S).raise_for_status().json()
    return {slot["id_task"] for slot in slots if slot["is_processing"] and slot["next_token"][0]["n_decoded"]}


def wait_for_rows(url, count):
    until_s = time.monotonic() + _WAIT_S
    while len(rows := generating(url)) < count:
        if time.monotonic() > until_s:
            raise RuntimeError(f"the batch runs {len(rows)} rows instead of {count}")
        time.sleep(0.2)
    return rows


def time_chats(label, service, url, rows):
    """Print the times of some chats, and return whether all `rows` ran from before the first until after the last."""
    times_s = [first_token_s(service, number) for number in range(CHATS)]
    kept = rows <= generating(url)
    times = f"median {statistics.median(times_s):.2f} s, longest {max(times_s):.2f} s"
    print(f"{label}: {times}, beside {len(rows)} rows{'' if kept else ', of which one ended'}", flush=True)
    return kept


def main():
    servers.install()
    port = free_port()
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        (folder / "wsaios.toml").write_text(configuration(f"http://127.0.0.1:{port}/v1"))
        with Served(folder, env={"NO_PROXY": "127.0.0.1", "no_proxy": "127.0.0.1"}) as service:
            with servers.llama_cpp(folder, SLOTS, port) as url:
                first_token_s(service, "Warm up")
                time_chats("idle", service, url, set())
                start_batch(service)
                passed = time_chats("beside a batch", service, url, wait_for_rows(url, SLOTS - 1))
            with servers.llama_cpp(folder, SLOTS, port) as url:
                passed &= time_chats("at once after a restart", service, url, set())
                passed &= time_chats("beside the resumed batch", service, url, wait_for_rows(url, SLOTS - 1))
                service.kill()
    print("No chat waited for a row." if passed else "A chat may have waited for a row.")
    return int(not passed)


if __name__ == "__main__":
    sys.exit(main())
