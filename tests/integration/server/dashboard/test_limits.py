"""Limits, budgets and the warnings before a key is revoked, in Chromium."""

import pytest

from tests.integration.server.dashboard.pages import expect, open_page, press
from tests.integration.server.service.helpers import finished, ok, submit, unique
from tests.servers.wsaios_serve import ADMIN_KEY

pytestmark = pytest.mark.slow


def limits_seen_by(http):
    return {view["limit"]["on"]: view for view in ok(http.get("/limits"))["items"]}


def store(served, *limits):
    ok(served.http.patch("/limits", json={"limits": limits}))


@pytest.mark.parametrize("chinese", [False, True])
def test_an_admin_sets_changes_and_removes_a_limit_beside_its_cost(served, page, chinese):
    on = "handler:model/echo"
    finished(served.http, f"/tasks/{submit(served.http, 'model/echo', {'prompt': unique()})}")
    t = open_page(page, ADMIN_KEY, "#/limits", chinese=chinese)
    dialog = page.get_by_role("dialog")
    press(page, t("Set a limit"))
    dialog.get_by_label(t("Model or handler")).select_option(on)
    press(page, t("Save"))
    expect(dialog.get_by_role("alert")).to_have_text(t("Fill in at least one amount."))
    dialog.get_by_label(t("Calls at once")).fill("3")
    dialog.get_by_label(t("Tokens per period")).fill("9000")
    page.keyboard.press("Enter")
    row = page.locator("tr", has_text=on)
    expect(row).to_contain_text("0 / 3")
    expect(row).to_contain_text(".00")
    limit = limits_seen_by(served.http)[on]["stored"]
    assert (limit["running"], limit["rates"]) == (
        {"tasks": 3},
        {"tokens": {"amount": 9000, "per_s": 60, "burst": None}},
    )

    limit["rates"]["tokens"]["burst"] = 500
    store(served, limit)
    row.get_by_role("button").press("Enter")
    dialog.get_by_label(t("Calls at once")).fill("")
    page.keyboard.press("Enter")
    expect(row).not_to_contain_text("0 / 3")
    assert limits_seen_by(served.http)[on]["stored"] == limit | {"running": {}}

    expect(row.get_by_role("button")).to_be_focused()
    page.keyboard.press("Enter")
    press(page, t("Remove limit"))
    expect(row).not_to_contain_text("9,000")
    expect(row).to_contain_text("0 / 1 ")
    assert limits_seen_by(served.http)[on]["stored"] is None


def test_a_limit_above_the_adaptive_one_is_refused_and_one_below_it_bounds_both(served, page):
    on = "handler:model/big"
    most = limits_seen_by(served.http)[on]["limit"]["learn"]["most"]
    open_page(page, ADMIN_KEY, "#/limits")
    press(page, f"Change the limit on {on}")
    calls = page.get_by_label("Calls at once")
    expect(calls).to_have_accessible_description(f"At most {most}. To allow more, change its declaration.")
    calls.fill(str(most + 1))
    press(page, "Save")
    assert calls.evaluate("input => input.validity.rangeOverflow")
    calls.fill("2")
    press(page, "Save")
    expect(page.locator("tr", has_text=on)).to_contain_text("0 / 2 calls at once (adaptive)")
    store(served, {"on": on})


def test_an_admin_sets_and_removes_a_budget_beside_what_was_spent(served, page):
    tenant = unique("b")
    http = served.client(served.new_key(tenant, "submitter"))
    finished(http, f"/tasks/{submit(http, 'price', {'order': 'A1'})}")
    open_page(page, ADMIN_KEY, "#/administration")
    dialog = page.get_by_role("dialog")
    press(page, f"Budget of {tenant}")
    expect(dialog).to_contain_text("0.25")
    dialog.get_by_label("Maximum cost").fill("2")
    page.keyboard.press("Enter")
    expect(page.locator("tr", has_text="/ 2.00")).to_contain_text(tenant)
    assert ok(http.get(f"/quotas/{tenant}"))["cost"] == 2
    press(page, f"Budget of {tenant}")
    press(page, "Remove budget")
    expect(page.locator("tr", has_text="/ 2.00")).to_have_count(0)
    assert ok(http.get(f"/quotas/{tenant}"))["cost"] is None

    press(page, "Set a budget")
    dialog.get_by_label("Tenant").fill("acme")
    dialog.get_by_label("Maximum cost").fill("9")
    press(page, "Save")
    expect(dialog.get_by_role("alert")).to_contain_text("access.quotas")
    dialog.get_by_label("Tenant").fill("a-customer")
    press(page, "Save")
    expect(page.locator("tr", has_text="a-customer")).to_contain_text("/ 9.00")


def test_a_team_sees_the_limits_that_hold_its_work_and_nothing_of_other_teams(served, page):
    team = unique()
    key = served.new_key(team, "admin")
    shared = ["handler:price", "lane:narrow", "tenant:*"]
    subjects = [*shared, f"key:{team}:db", "key:other:db", "tenant:other"]
    store(served, *({"on": on, "rates": {"requests": {"amount": 70, "per_s": 600}}} for on in subjects))
    ok(served.http.put(f"/quotas/{team}", json={"cost": 5}))
    finished(served.http, f"/tasks/{submit(served.http, 'price', {'order': 'A1'})}")
    seen = limits_seen_by(served.client(key))
    assert [on for on in subjects if on in seen] == [*shared, f"key:{team}:db"]
    assert [on for on, view in seen.items() if not view["is_shared"]] == [f"key:{team}:db"]
    assert (seen["handler:price"]["used"], limits_seen_by(served.http)["handler:price"]["used"]) == (
        {},
        {"requests": 1},
    )

    open_page(page, key, "#/limits")
    expect(page.locator("tr", has_text="handler:price").locator("td.text")).to_have_text("70 requests per 10 min")
    expect(page.locator("section", has_text=f"Budget of {team}")).to_contain_text("/ 5.00")
    assert page.locator("main button").count() == 0

    store(served, {"on": f"tenant:{team}", "running": {"tasks": 1}})
    assert [on for on in limits_seen_by(served.client(key)) if on.startswith("tenant:")] == [f"tenant:{team}"]
    store(served, *({"on": on} for on in subjects))


def test_revoking_ones_own_key_or_the_last_admins_gives_a_warning(served, page):
    tenant = unique()
    served.new_key(tenant, "admin")
    open_page(page, served.new_key(tenant, "admin"), "#/administration")
    questions = []
    page.on("dialog", lambda dialog: questions.append(dialog.message))
    buttons = page.get_by_role("button", name="Revoke")
    buttons.last.click()
    expect(buttons).to_have_count(1)
    buttons.click()
    expect(page.get_by_label("API key")).to_be_visible()
    warnings = [("signed out" in question, "last admin key" in question) for question in questions]
    assert warnings == [(False, False), (True, True)]
