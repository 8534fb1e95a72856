"""The tutorial's support chat, run with its own commands. The staff's part is played in Chromium."""

import json
import re
import shlex
import socket
import subprocess
import sys
import threading
from base64 import b64encode
from contextlib import ExitStack, contextmanager

import pytest

from tests.acceptance.agents.scenario import variables_for
from tests.acceptance.docs.documents import DOCS, blocks
from tests.acceptance.docs.following import commands, matches, reader_environment
from tests.acceptance.docs.service import serving
from tests.acceptance.docs.support_model import answer
from tests.acceptance.model_service import model_service
from tests.integration.server.dashboard.conftest import browser  # noqa: F401  # a fixture
from tests.integration.server.dashboard.pages import expect, press, sign_in
from wsaios import Client

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

BLOCKS = blocks(DOCS / "tutorials" / "support-chat.md")
COMMANDS = [command for block in BLOCKS if block.language == "console" for command in commands(block.text)]
PHOTO = b"\xff\xd8\xff\xe0 a broken lamp"


@contextmanager
def web_server(command, folder, environment):
    """Run the tutorial's uvicorn command on a free port, and yield its address."""
    with socket.create_server(("127.0.0.1", 0)) as listening:
        words = [sys.executable, "-m", *shlex.split(command), "--fd", str(listening.fileno())]
        with subprocess.Popen(words, cwd=folder, env=environment, pass_fds=[listening.fileno()]) as process:
            try:
                yield f"127.0.0.1:{listening.getsockname()[1]}"
            finally:
                process.terminate()


def approve_with_40(page, printed):
    """Do what the tutorial says, with the address and the key that the service has printed."""
    sign_in(page, re.search(r"wsk_\w+", printed)[0], re.search(r"http://127.0.0.1:\d+", printed)[0] + "/ui/")
    for name in ("Chats", "T-1"):
        page.get_by_role("link", name=name, exact=True).click()
    page.get_by_label("Approve with amount").fill("40")
    press(page, "Approve")
    expect(page.locator(".entry").last).to_contain_text("I have refunded 40 for A17.")


def test_every_command_prints_what_the_tutorial_shows(tmp_path, browser):  # noqa: F811  # a fixture
    for block in BLOCKS:
        if block.file:
            (tmp_path / block.file).write_text(block.text, encoding="utf-8")
    (tmp_path / "lamp.jpg").write_bytes(PHOTO)
    (serve, _), (uvicorn, _), *steps = COMMANDS
    released = threading.Event()
    with ExitStack() as stack:
        provider = stack.enter_context(model_service())
        provider.script = lambda request: answer(request, released)
        stack.callback(released.set)
        environment = variables_for(provider) | {"PATH": reader_environment(tmp_path)["PATH"]}
        printed = stack.enter_context(serving(serve, tmp_path, environment, tmp_path / "serve.log"))
        address = stack.enter_context(web_server(uvicorn, tmp_path, environment))
        client = stack.enter_context(Client(str(tmp_path / "wsaios.db")))
        for command, shown in steps:
            words = shlex.split(command.replace("localhost:8000", address))
            done = subprocess.run(words, cwd=tmp_path, env=environment, capture_output=True, text=True, check=True)
            assert matches(shown, done.stdout), done.stdout
            if "history of lamps" in command:
                assert next(iter(client.stream(json.loads(done.stdout)))).text == "Lamps are old"
            elif "Please refund" in command:
                approve_with_40(stack.enter_context(browser.new_page(locale="en-US")), printed)
        assert client.quota("ann").used.cost > 0

    assert b"broken" not in (tmp_path / "wsaios.db").read_bytes()
    assert len(provider.requests) == 4
    _instructions, with_photo, *later = provider.requests[-1].body["messages"]
    assert with_photo["content"][0]["image_url"]["url"] == f"data:image/jpeg;base64,{b64encode(PHOTO).decode()}"
    assert [message["role"] for message in later] == ["assistant", "user", "assistant", "user", "assistant", "tool"]
