"""The list of chats and the page of one, in Chromium."""

import re
from urllib.parse import quote

import pytest

from tests.integration.server.chats.helpers import APP, PDF, PIXEL, ask, refund_with_edit, send, turns
from tests.integration.server.dashboard.pages import ENGLISH, HTML, expect, open_page, press
from tests.integration.server.service.helpers import unique
from tests.servers.wsaios_serve import ADMIN_KEY, Served

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with Served(tmp_path_factory.mktemp("served"), *APP) as server:
        yield server


@pytest.fixture
def tenant():
    return unique()


@pytest.fixture
def key(served, tenant):
    return served.new_key(tenant, "operator")


@pytest.fixture
def http(served, key):
    return served.client(key)


def test_a_global_admin_opens_a_customers_chat_and_deletes_it(page, http, tenant):
    name = "a/b?c #客户"
    ask(http, name, HTML, [(f"{HTML}.png", PIXEL), ("terms.pdf", PDF)])
    ask(http, name, "fail")
    ask(http, name, "Thanks")
    open_page(page, ADMIN_KEY, f"#/chats?tenant={tenant}")
    page.get_by_role("link", name=name).click()
    entries = page.locator(".entry")
    expect(entries).to_contain_text([HTML, "<b>no luck</b>", "I have read 5."])
    expect(page.locator("h1")).to_have_text(name)
    expect(page.locator("main dl").first).to_contain_text("Turns3Tokens14Cost0.14 USD")
    expect(entries.first.locator("img")).to_have_js_property("naturalWidth", 1)
    expect(page.get_by_role("button", name="Stop")).to_be_hidden()
    with page.expect_download() as download:
        press(page, "terms.pdf")
    assert (download.value.suggested_filename, download.value.path().read_bytes()) == ("terms.pdf", PDF)

    entries.last.get_by_role("link", name="Open").click()
    page.get_by_role("link", name=name).click()
    press(page, "Delete")
    expect(page).to_have_url(re.compile("#/chats$"))
    assert turns(http, name) == []


def test_an_approval_is_edited_and_a_turn_is_stopped_by_keyboard(page, key, http):
    send(http, "c", "refund")
    open_page(page, key, "#/chats/c")
    page.get_by_label("Approve with amount").fill("40")
    send(http, "c", "think")
    expect(page.locator(".entry")).to_have_count(2)
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    first, second = page.locator(".entry").all()
    expect(first).to_contain_text("Done: paid 40")
    expect(first.locator("[data-kind=tool]").last).to_contain_text(re.compile(r"approved.*amount40Edited.*amount400"))
    expect(page.locator(".live-text")).to_have_text(re.compile("^Thinking about: think"))

    page.get_by_role("button", name="Stop").press("Enter")
    expect(second.locator(".badge")).to_have_text("cancelled")
    expect(second).to_contain_text("Thinking about: think")
    expect(page.locator(".live-text, .approval")).to_have_count(0)


def test_a_long_chat_comes_in_pages(page, key, http):
    for number in range(51):
        send(http, "c", f"Message {number}", delay_s=3600)
    open_page(page, key, "#/chats/c")
    expect(page.locator(".entry")).to_have_count(50)
    expect(page.get_by_text("Message 50")).to_be_in_viewport()
    expect(page.get_by_role("button", name="Stop")).to_be_in_viewport()
    page.get_by_role("link", name="Earlier turns").click()
    expect(page.locator(".entry .words")).to_have_text(["Message 0"])
    expect(page.get_by_text("These figures cover only the turns on this page.")).to_be_visible()
    page.get_by_role("link", name="Latest turns").click()
    expect(page.locator(".entry")).to_have_count(50)


def test_a_viewer_gets_no_messages_and_a_submitter_no_delete(page, served, http, tenant):
    send(http, "c", "think")
    open_page(page, served.new_key(tenant, "viewer"), "#/chats/c")
    expect(page.get_by_text("Messages need a key with the role submitter.")).to_be_visible()
    press(page, "Sign out")
    open_page(page, served.new_key(tenant, "submitter"), "#/chats/c")
    expect(page.locator("header button:visible")).to_have_text(["Stop"])


def test_the_chinese_page_has_no_english_of_its_own_and_fits_its_window(page, key, http):
    name = "客" * 150
    refund_with_edit(http, name, "refund" + "x" * 400)
    send(http, name, "refund", [("图" * 150, PDF)])
    page.set_viewport_size({"width": 1280, "height": 800})
    words = open_page(page, key, f"#/chats/{quote(name)}", chinese=True)
    expect(page.get_by_role("button", name=words("Approve"), exact=True)).to_be_visible()
    press(page, words("Stop"))
    expect(page.get_by_text(words("not run"))).to_be_visible()
    assert ENGLISH.findall(page.inner_text("main")) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 1280
