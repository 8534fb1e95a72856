"""The list of tasks and the overview's spending, in Chromium."""

import pytest

from tests.integration.server.dashboard.pages import expect, open_page
from tests.integration.server.service.helpers import finished, ok, submit, unique

pytestmark = pytest.mark.slow


def test_model_calls_are_listed_on_request_and_costs_are_shown(served, page):
    key = served.new_key(unique(), "submitter")
    http = served.client(key)
    parent = submit(http, "two_prices")
    model_call = submit(http, "model/echo", {"prompt": "hello"})
    for task in (parent, model_call):
        finished(http, f"/tasks/{task}")
    assert model_call in [task["id"] for task in ok(http.get("/tasks"))["items"]]

    open_page(page, key, "#/tasks")
    rows = page.locator("tbody tr")
    expect(rows).to_have_count(3)
    expect(rows.filter(has_text=parent).locator("[data-label=Cost]")).to_contain_text("0.50")
    page.get_by_label("Show model calls").click()
    expect(rows).to_have_count(4)
    page.goto("#/tasks?handler=model/echo")
    expect(rows).to_contain_text([model_call])

    page.goto("#/overview")
    for label in ("Spent today", "Spent this month"):
        expect(page.get_by_role("link", name=label)).to_contain_text("7.50")
    page.get_by_role("link", name="Succeeded").click()
    expect(rows).to_have_count(4)
