"""The page of examples/chat in Chromium, through a bad network, a deploy and a phone."""

import socket
import threading
from uuid import uuid4

import pytest
import uvicorn
from fastapi import FastAPI, Request
from fastapi.staticfiles import StaticFiles

from tests.acceptance.docs.chat_example import build_example, send, shows
from tests.integration.sdk.chats import shop
from tests.integration.server.dashboard.conftest import browser  # noqa: F401  # a fixture
from tests.integration.server.dashboard.pages import expect, press
from tests.polling import TIMEOUT_S, until
from wsaios import Context, Scheduler
from wsaios.clients import durable
from wsaios.sdk.use_chat import use_chat
from wsaios.testing import run_app

pytestmark = pytest.mark.slow
WAITS = "refund: waiting for our staff"


async def support(context: Context, chat: str) -> str:
    text = (await context.history("chat_completions"))[-1]["content"]
    if text == "fail":
        raise ValueError("for staff only")
    if text == "itemize":
        with durable(context, conversation=chat):
            return await shop.refund([{"lamp": 400}, {"desk": None}])
    return await shop.obey(context, chat)


class WebServer:
    """Serves an app on one port, across restarts."""

    def __init__(self, app):
        self._app = app
        self.port = 0

    def start(self):
        listening = socket.create_server(("127.0.0.1", self.port))
        self.port = listening.getsockname()[1]
        self._server = uvicorn.Server(uvicorn.Config(self._app, log_config=None, timeout_graceful_shutdown=0))
        self._thread = threading.Thread(target=self._server.run, args=([listening],))
        self._thread.start()

    def stop(self):
        self._server.should_exit = True
        self._thread.join()


@pytest.fixture(scope="module")
def client():
    scheduler = Scheduler()
    scheduler.add_handler("support", support, max_attempts=1)
    with run_app(scheduler) as running:
        yield running


@pytest.fixture(scope="module")
def web(client, tmp_path_factory):
    folder = tmp_path_factory.mktemp("page") / "chat"
    build_example(folder)
    app = FastAPI()

    @app.api_route("/api/chat/{name}", methods=["GET", "POST", "DELETE"])
    @app.get("/api/chat/{name}/stream")
    async def route(name: str, request: Request):
        approve = ["refund"] if name.startswith("own") else []
        return await use_chat(client.chat("support", name), request, approve=approve)

    app.mount("/", StaticFiles(directory=folder / "public", html=True))
    server = WebServer(app)
    server.start()
    yield server
    server.stop()


@pytest.fixture
def chat(client, request):
    """Return a new chat. If its name begins with ``own``, the customer approves refunds."""
    shop.reset()
    made = client.chat("support", getattr(request, "param", "staff") + uuid4().hex)
    yield made
    shop.may_finish.set()
    made.stop()


@pytest.fixture
def page(browser, web, chat):  # noqa: F811  # the fixture
    faults = []
    with browser.new_page(viewport={"width": 320, "height": 640}) as opened:
        opened.on("pageerror", lambda error: faults.append(str(error)))
        opened.goto(f"http://127.0.0.1:{web.port}/?chat={chat.name}")
        yield opened
    assert faults == []


def texts_of(chat):
    return [turn.text for turn in chat.turns()]


def say(page, text):
    count = page.locator(".assistant").count()
    send(page, text)
    shows(page, "Done", position=count)


def lose_response(route):
    route.fetch()
    route.abort()


@pytest.mark.parametrize("fault", [lambda route: route.abort(), lose_response])
def test_a_message_that_the_network_loses_goes_back_into_the_field_and_is_stored_once(page, chat, fault):
    say(page, "Hi")
    page.route("**/api/chat/*", fault, times=1)
    send(page, "Thanks")

    expect(page.get_by_role("alert")).to_have_text("That was not sent. Please try again.")
    expect(page.get_by_label("Message")).to_have_value("Thanks")
    expect(page.locator(".user p")).to_have_text(["Hi"])
    press(page, "Send")
    shows(page, "Done", position=1)
    expect(page.get_by_role("alert")).to_be_empty()
    assert texts_of(chat) == ["Hi", "Thanks"]


def test_a_refused_file_can_be_removed_from_its_message(page, chat):
    files = page.locator("[type=file]")
    files.set_input_files({"name": "a.zip", "mimeType": "application/zip", "buffer": b"PK\0"})
    expect(page.get_by_role("button", name="Remove a.zip")).to_be_visible()
    send(page, "Look")

    expect(page.get_by_role("alert")).to_contain_text("'a.zip' is not a JPEG")
    expect(page.locator("article")).to_have_count(0)
    press(page, "Remove a.zip")
    files.set_input_files({"name": "a.txt", "mimeType": "text/plain", "buffer": b"Words"})
    expect(page.get_by_role("button", name="Remove a.txt")).to_be_visible()
    press(page, "Send")
    shows(page, "Done")
    assert [(turn.text, turn.files[0].text) for turn in chat.turns()] == [("Look", "Words")]


def test_the_page_reconnects_after_a_deploy(page, chat, web):
    send(page, "refund 400")
    shows(page, WAITS, "On it")
    web.stop()
    try:
        expect(page.get_by_role("alert")).to_have_text("Reconnecting…")
    finally:
        web.start()

    with page.expect_response("**/stream"):
        expect(page.get_by_role("alert")).to_be_empty()
    chat.approve(chat.turns()[0].calls[0])
    shows(page, "refund: done", "Done")


def test_a_page_that_cannot_load_its_chat_tries_again(page):
    say(page, "Hi")
    page.route("**/api/chat/*", lambda route: route.fulfill(status=502, body="<h1>Bad Gateway"), times=1)
    page.reload()

    expect(page.get_by_role("alert")).to_contain_text("could not be loaded")
    shows(page, "Done")


@pytest.mark.parametrize("reloads", [False, True])
def test_a_call_that_finishes_after_stop_shows_its_outcome(page, reloads):
    send(page, "ship Oslo")
    shows(page, "ship: in progress", "On it")
    press(page, "Stop")
    if reloads:
        expect(page.get_by_text("Stopped")).to_be_visible()
        page.reload()

    shows(page, "ship: in progress", "Stopped")
    shop.may_finish.set()
    shows(page, "ship: done", "Stopped")
    send(page, "crash")
    shows(page, "crash: It has failed.", "Sorry")


@pytest.mark.parametrize("chat", ["own"], indirect=True)
def test_a_withdrawn_approval_loses_its_buttons(page):
    send(page, "refund 400")
    expect(page.get_by_role("button", name="Approve")).to_be_enabled()
    say(page, "Never mind")

    shows(page, "refund 400: It was not run.", "Stopped", position=0)
    assert shop.effects == []


@pytest.mark.parametrize("chat", ["own"], indirect=True)
def test_an_answer_that_the_network_loses_is_asked_again(page):
    send(page, "refund 1")
    expect(page.get_by_role("button", name="Approve")).to_be_enabled()
    page.route("**/api/chat/*", lambda route: route.abort(), times=1)
    press(page, "Approve")
    press(page, "Approve")

    shows(page, "refund 1: done", "Done")


@pytest.mark.parametrize("chat", ["own"], indirect=True)
def test_the_customer_can_read_nested_arguments_before_approving_them(page):
    send(page, "itemize")
    expect(page.locator(".tool")).to_contain_text('refund [{"lamp":400},{"desk":null}]: needs your approval')


def test_the_outcome_of_an_approval_appears_above_later_messages(page, chat):
    send(page, "refund 400")
    shows(page, WAITS, "On it")
    say(page, "Thanks")
    waiting, latest = chat.turns()
    chat.approve(waiting.calls[0], seen=latest)

    shows(page, "refund: done", "Done", position=0)
    expect(page.locator(".user p")).to_have_text(["refund 400", "Thanks"])


@pytest.mark.parametrize("chat", ["own"], indirect=True)
def test_the_customer_can_answer_an_approval_above_later_messages(page, chat):
    chat.send("refund 4")
    chat.send("Thanks").result(TIMEOUT_S)
    page.reload()
    press(page, "Approve")

    shows(page, "refund 4: done", "Done", position=0)
    shows(page, "Done", position=1)


def test_editing_is_visible_can_be_cancelled_and_keeps_the_files_and_the_draft(page, chat):
    chat.send("First", files=[("a.pdf", shop.PDF)]).result(TIMEOUT_S)
    page.reload()
    edit = page.get_by_role("button", name="Edit").first
    page.get_by_label("Message").fill("Draft")
    edit.click()
    expect(page.get_by_text("You are editing a message")).to_be_visible()
    expect(page.get_by_label("Message")).to_be_focused()
    press(page, "Cancel")
    expect(page.get_by_label("Message")).to_have_value("Draft")
    say(page, "Second")
    assert texts_of(chat) == ["First", "Second"]

    page.get_by_label("Message").fill("Draft")
    page.get_by_role("button", name="Edit").last.click()
    edit.click()
    page.route("**/api/chat/*", lambda route: route.abort(), times=1)
    send(page, "Edited")
    expect(page.get_by_role("alert")).to_contain_text("That was not sent")
    expect(page.get_by_label("Message")).to_have_value("Edited")
    press(page, "Send")
    (turn,) = until(chat.turns, lambda turns: len(turns) == 1)
    assert (turn.text, turn.files[0].name) == ("Edited", "a.pdf")
    expect(page.get_by_text("You are editing a message")).to_be_hidden()
    expect(page.get_by_label("Message")).to_have_value("Draft")


def test_regenerating_in_a_deleted_chat_is_refused(page, chat):
    say(page, "Hi")
    chat.delete()
    press(page, "Regenerate")

    expect(page.get_by_role("alert")).to_contain_text("the chat has no such message")
    assert chat.turns() == []


def test_regenerating_keeps_what_another_tab_has_sent_since(page, chat):
    say(page, "Hi")
    chat.send("Thanks").result(TIMEOUT_S)
    press(page, "Regenerate")

    expect(page.get_by_role("alert")).to_contain_text("no longer the last one; reload the page")
    assert texts_of(chat) == ["Hi", "Thanks"]


def test_a_long_chat_opens_at_its_end_fits_a_phone_and_says_that_a_turn_has_failed(page, chat):
    for text in ("look_up " + "x" * 200, *"abcdef"):
        chat.send(text)
    chat.send("fail")
    until(chat.turns, lambda turns: turns[-1].state == "failed")
    page.reload()

    shows(page, "Something went wrong.")
    for last in (page.locator(".assistant").last, page.get_by_role("button", name="Send")):
        expect(last).to_be_in_viewport(ratio=1)
    for element in ("html", "main"):
        assert page.locator(element).evaluate("(element) => element.scrollWidth <= element.clientWidth")
