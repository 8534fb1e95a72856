"""Finding an approval among many, and reading how it was decided, in Chromium."""

import pytest

from tests.integration.server.dashboard.pages import expect, open_page, press, shows_state
from tests.integration.server.service.helpers import all_pages, finished, ok, submit, unique
from tests.polling import until

pytestmark = pytest.mark.slow


@pytest.fixture
def tenant():
    return unique()


@pytest.fixture
def key(served, tenant):
    return ok(served.http.post("/keys", json={"tenant": tenant, "role": "submitter", "name": "Front desk"}), 201)["key"]


def start_run(http, order):
    steps = [{"id": "check", "wait_for": {"event": "go"}}]
    definition = {"name": "orders", "input": {"order": {"type": "string"}}, "steps": steps}
    return ok(http.post("/runs", json={"definition": definition, "input": {"order": order}}), 201)["id"]


def test_approvals_have_pages_and_a_search(served, page, tenant, key):
    http = served.client(key)
    for number in range(52):
        submit(http, "yes_or_no", {"question": f'Refund "Ä{number}x"?'})
    run = start_run(http, "Ä51x")
    start_run(http, "other")
    until(lambda: len(all_pages(http, "/waits")) == 52)
    assert len(all_pages(http, "/waits", search='"ä5', limit=2)) == 3
    viewer = served.client(served.new_key(tenant, "viewer"))
    assert all_pages(viewer, "/waits", search="Ä5") == all_pages(viewer, "/waiting-steps", search="Ä5") == []

    open_page(page, key, "#/approvals")
    cards = page.locator(".approval")
    expect(cards).to_have_count(50)
    page.get_by_role("link", name="Next page").click()
    expect(cards).to_have_count(4)
    expect(page.get_by_role("link", name="Next page")).to_have_count(0)
    page.get_by_label("Search").fill("ä51X")
    page.keyboard.press("Tab")
    expect(cards).to_have_count(2)
    expect(cards.filter(has_text=run)).to_have_count(1)
    expect(page.get_by_label("Tenant")).to_be_focused()


def test_a_page_of_a_search_without_matches_leads_on(served, key):
    http = served.client(key)
    rows = [{"question": f"number {number}."} for number in range(501)]
    batch = ok(http.post("/batches", json={"handler": "yes_or_no", "rows": rows}), 201)["id"]
    until(lambda: len(all_pages(http, "/waits", limit=1000)) == 501)
    first = ok(http.get("/waits", params={"search": "number 500."}))
    assert (first["items"], bool(first["next"])) == ([], True)
    assert [wait["show"] for wait in all_pages(http, "/waits", search="number 500.")] == ["number 500."]
    ok(http.post(f"/batches/{batch}/cancel", json={}))


@pytest.mark.parametrize("button, outcome", [("Approve", "approved"), ("Reject", "rejected")])
def test_a_decision_has_a_badge_and_the_name_of_its_key(served, page, key, button, outcome):
    http = served.client(key)
    task = submit(http, "yes_or_no", {"question": "Refund?"})
    open_page(page, key, f"#/tasks/{task}")
    press(page, button)
    assert finished(http, f"/tasks/{task}")["result"] is (outcome == "approved")
    page.reload()
    expect(page.locator(".entry .badge")).to_have_text(outcome)
    expect(page.locator(".entry")).to_contain_text("Answer from Front desk (key_")


def test_a_rejected_run_says_so(served, page, key):
    open_page(page, key, f"#/runs/{start_run(served.client(key), 'A1')}")
    press(page, "Reject")
    shows_state(page, "cancelled")
    expect(page.locator("main dl").first).to_contain_text("the step check was rejected")
    press(page, "中文")
    expect(page.locator("main dl").first).to_contain_text("步骤 check 被拒绝")
