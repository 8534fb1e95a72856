"""What an operator needs to finish a job without leaving the dashboard, in Chromium."""

import json
import shlex
import sys

import pytest

from tests.forking import forked
from tests.integration.server.dashboard.pages import ENGLISH, expect, open_form, open_page, press, shows_state
from tests.integration.server.service.helpers import finished, ok, submit, unique
from tests.servers.wsaios_serve import ADMIN_KEY

pytestmark = pytest.mark.slow
UNSENT_RESULTS = """async ([result, response]) => {
  const { ToolHistory } = await import("./pages/transcript/messages.js");
  const history = new ToolHistory();
  const entry = (fields) => history.add({ output: [], settings: {}, ...fields });
  entry({ kind: "model", output: [{ parts: [{ type: "tool_call", id: "1", name: "look_up" }] }] });
  entry({ kind: "tool", tool: "look_up", result });
  return entry({ kind: "model", input: [{ parts: [{ type: "tool_call_response", id: "1", response }] }] }).input.length;
}"""


@pytest.fixture
def key(served):
    return served.new_key(unique(), "operator")


@pytest.fixture
def http(served, key):
    return served.client(key)


def downloaded(page, button):
    with page.expect_download() as download:
        button.click()
    return download.value.path().read_text("utf-8")


def choose_file(page, tmp_path, rows):
    (tmp_path / "in.csv").write_text("prompt\n" + "".join(f"{unique()}\n" for _ in range(rows)))
    page.get_by_label("Model", exact=True).select_option("model/echo")
    page.get_by_label("File", exact=True).set_input_files(tmp_path / "in.csv")


def test_a_search_ignores_spaces_and_says_that_it_needs_whole_values(page, key, http):
    task = submit(http, "price", {"order": "A1207"}, delay_s=3600)
    open_page(page, key, "#/tasks?argument=order = A1207")
    expect(page.locator("tbody")).to_contain_text(task)
    page.get_by_label("Argument").fill("order=A12")
    page.keyboard.press("Enter")
    expect(page.locator("main")).to_contain_text("Only a whole value matches")
    expect(page.get_by_label("Argument")).to_be_focused()


def test_the_entry_for_failed_tasks_links_to_them_and_keeps_to_the_tenant(served, page, key, http):
    finished(served.http, f"/tasks/{submit(served.http, 'second_time', {'name': unique()})}")
    task = submit(http, "second_time", {"name": unique()})
    tenant = finished(http, f"/tasks/{task}")["tenant"]
    t = open_page(page, key, "#/overview", chinese=True)
    entry = page.locator("[data-kind=failed_tasks]")
    expect(entry.locator("code").first).to_contain_text(f"--tenant {tenant}")
    _, *listing = shlex.split(entry.locator("code").first.inner_text())
    command = [sys.executable, "-m", "wsaios", *listing, "--ids", "--ledger", served.default_ledger]
    assert forked.run(command, capture_output=True, text=True, check=True).stdout.split() == [task]
    expect(entry).to_contain_text("最近一个是")
    words = entry.inner_text()
    for foreign in (*entry.locator("code").all_inner_texts(), "no luck</b> for"):
        words = words.replace(foreign, "")
    assert ENGLISH.findall(words) == []
    entry.get_by_role("link", name=t("Show")).click()
    expect(page.locator("tbody")).to_contain_text(task)
    expect(page.get_by_role("button", name=t("Replay failed tasks"))).to_be_visible()


def test_a_runs_long_input_and_result_can_be_read_or_downloaded_whole(page, key, http):
    given = {"short": "a " * 200 + "the end", "long": "字" * 100_001}
    definition = {
        "name": "long",
        "input": {name: {"type": "string"} for name in given},
        "steps": [{"id": "a", "handler": "score"}],
        "output": {"text": "${ input.long }"},
    }
    run = ok(http.post("/runs", json={"definition": definition, "input": given}), 201)["id"]
    finished(http, f"/runs/{run}")
    open_page(page, key, f"#/runs/{run}")
    expect(page.locator(".values")).to_contain_text("the end")
    buttons = page.get_by_role("button", name="Download all")
    assert downloaded(page, buttons.first) == given["long"]
    assert json.loads(downloaded(page, buttons.last)) == {"text": given["long"]}


def test_a_cap_that_is_still_too_low_says_so(page, key, http):
    definition = {"name": "capped", "steps": [{"id": "a", "handler": "price", "args": {"order": "x"}}]}
    run = ok(http.post("/runs", json={"definition": definition, "max_cost": 0}), 201)["id"]
    open_page(page, key, f"#/runs/{run}")
    shows_state(page, "paused")
    assert page.get_by_text("still too low").count() == 0
    press(page, "Save and resume")
    expect(page.get_by_text("still too low")).to_be_visible()


def test_a_trial_at_its_cap_continues_under_a_higher_one(page, key, tmp_path):
    open_form(page, key)
    choose_file(page, tmp_path, 12)
    page.get_by_label("Maximum cost").fill("1")
    press(page, "Try 10 rows")
    for amount, outcome in (("2", "still too low"), ("1000", "10 / 10")):
        press(page, "Raise the cap")
        page.get_by_role("dialog").get_by_label("Maximum cost").fill(amount)
        page.keyboard.press("Enter")
        expect(page.locator("#trial")).to_contain_text(outcome)


def test_the_form_says_how_it_reads_a_field_and_takes_chinese_commas(page, key, tmp_path):
    open_form(page, key)
    choose_file(page, tmp_path, 2)
    page.get_by_label("Fields", exact=True).fill("invoice number")
    expect(page.locator("#first-prompts")).to_contain_text("invoice (number)")
    page.get_by_label("Fields", exact=True).fill("")
    page.get_by_label("Labels", exact=True).fill("好评、差评")
    expect(page.locator("#first-prompts")).to_contain_text("- 差评")


def test_the_start_form_keeps_the_order_of_inputs_and_takes_a_bare_fraction(page, key, http):
    inputs = {"share": {"type": "number"}, "note": {"default": ""}, "amount": {"type": "number"}}
    ok(
        http.post("/workflows", json={"name": "order", "input": inputs, "steps": [{"id": "a", "handler": "score"}]}),
        201,
    )
    open_page(page, key, "#/workflows/order")
    expect(page.locator(".start-run label")).to_contain_text([*inputs, "Maximum cost"])
    page.get_by_label("share").fill(".5")
    page.get_by_label("amount").fill("+012.")
    press(page, "Start")
    shows_state(page, "succeeded")
    assert ok(http.get("/runs"))["items"][0]["input"] == {"share": 0.5, "note": "", "amount": 12}


def test_a_tools_result_in_pythons_notation_is_not_shown_twice(page):
    page.goto("./")
    result = {"paid": True, "note": None, "text": 'it\'s "True"\n\x07', "owner": "it's", "items": [1.0]}
    responses = (str(result), json.dumps(result), str(result | {"paid": False}))
    assert [page.evaluate(UNSENT_RESULTS, [result, response]) for response in responses] == [0, 0, 1]


def test_the_buttons_of_schedules_fit_a_laptop(served, page):
    name = "nightly-invoice-reconciliation-for-all-european-customers"
    when = {"on": "cron", "expression": "*/15 0-6,20-23 * * mon-fri", "tz": "America/Argentina/Buenos_Aires"}
    start = {"start": "task", "handler": "second_time", "arguments": {"name": unique()}}
    served.http.put(f"/triggers/{name}", json={"when": when, "start": start}).raise_for_status()
    ok(served.http.post(f"/triggers/{name}/fire", json={}))
    open_page(page, ADMIN_KEY, "#/schedules")
    expect(page.locator("tr", has_text=name).get_by_role("button", name="Pause")).to_be_in_viewport(ratio=1)
    assert page.locator(".scroll").evaluate("box => box.scrollWidth <= box.clientWidth")
