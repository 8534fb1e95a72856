"""What runs is what was on the screen, and a refusal is in the page's words. In Chromium."""

import pytest

from tests.integration.server.chats.helpers import send
from tests.integration.server.dashboard.pages import expect, open_page
from tests.integration.server.service.helpers import ok, unique
from tests.polling import until
from tests.servers.wsaios_serve import Served

pytestmark = [pytest.mark.slow, pytest.mark.regression]


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with Served(
        tmp_path_factory.mktemp("served"), "--app", "tests.integration.server.dashboard.shop_app:scheduler"
    ) as server:
        yield server


@pytest.fixture
def tenant():
    return unique()


@pytest.fixture
def key(served, tenant):
    return served.new_key(tenant, "admin")


@pytest.fixture
def http(served, key):
    return served.client(key)


def waits(http, count):
    """Return the open approvals by their order, once there are so many."""

    def listed():
        items = ok(http.get("/waits"))["items"]
        return len(items) == count and {wait["show"]["arguments"]["order"]: wait for wait in items}

    return until(listed)


def approve(http, wait, **arguments):
    data = {"approved": True, "arguments": arguments} if arguments else {"approved": True}
    return http.post(f"/tasks/{wait['task']}/signal", json={"event": wait["event"], "data": data})


def point_at(page, button):
    """Move the pointer to a button, and return a function that gives the text of the item that is there now."""
    button.hover()
    box = button.bounding_box()
    middle = [box["x"] + box["width"] / 2, box["y"] + box["height"] / 2]
    script = "([x, y]) => document.elementFromPoint(x, y).closest('article, tr')?.innerText ?? ''"
    return lambda: page.evaluate(script, middle)


def click_in_place(page):
    page.mouse.down()
    page.mouse.up()


@pytest.mark.parametrize("where, by_colleague", [("chat", False), ("chat", True), ("task", True)])
def test_a_second_click_does_not_pay_another_refund(page, key, http, where, by_colleague):
    task = send(http, "c", "A1 B2")
    waits(http, 2)
    open_page(page, key, "#/chats/c" if where == "chat" else f"#/tasks/{task}")
    buttons = page.locator(".answers:not([inert])").get_by_role("button", name="Approve", exact=True)
    expect(buttons).to_have_count(2)
    pointed_text = point_at(page, buttons.first)
    first, second = ("A1", "B2") if "A1" in pointed_text() else ("B2", "A1")
    if by_colleague:
        ok(approve(http, waits(http, 2)[first]))
    else:
        click_in_place(page)
    expect(page.get_by_text(f"paid 400 for {first}")).to_be_attached()
    expect(buttons).to_have_count(1)
    assert first in pointed_text()
    click_in_place(page)
    assert list(waits(http, 1)) == [second]


def test_a_new_row_does_not_move_another_key_under_the_pointer(page, key, http):
    ok(http.post("/keys", json={"role": "viewer", "name": "old"}), 201)
    open_page(page, key, "#/administration")
    expect(page.get_by_role("button", name="Revoke")).to_have_count(2)
    pointed_text = point_at(page, page.get_by_role("button", name="Revoke").first)
    ok(http.post("/keys", json={"role": "viewer", "name": "new"}), 201)
    expect(page.get_by_role("button", name="Revoke")).to_have_count(3)
    assert "old" in pointed_text()


def test_a_row_that_is_gone_stays_disabled_until_the_pointer_leaves(page, key, http):
    for name in ("first", "second"):
        start = {"start": "task", "handler": "support", "arguments": {"chat": "c"}}
        ok(http.put(f"/triggers/{name}", json={"when": {"on": "cron", "expression": "0 2 29 2 *"}, "start": start}))
    open_page(page, key, "#/schedules?state=active")
    button = page.get_by_role("button", name="Run now").first
    pointed_text = point_at(page, button)
    ok(http.post("/triggers/first/pause"))
    expect(button).to_be_disabled()
    assert "first" in pointed_text()
    page.mouse.move(0, 0)
    expect(page.locator("tbody tr")).to_have_count(1)
