"""Use the dashboard in Chromium, as a user does."""

import csv
import re

import pytest

from tests.integration.service.helpers import finished, ok, submit, unique

pytestmark = pytest.mark.slow
HTML = "<img src=x onerror=alert(1)><script>alert(2)</script>"


def expect(locator):
    from playwright import sync_api  # noqa: PLC0415  # slow to import

    return sync_api.expect(locator)


def press(page, name):
    page.get_by_role("button", name=name, exact=True).click()


def sign_in(page, key, address=""):
    page.goto(address or "./")
    page.get_by_label("API key").fill(key)
    press(page, "Sign in")


def shows_state(page, state):
    expect(page.locator("header .badge")).to_have_text(state)


@pytest.fixture
def key(served):
    return served.new_key(unique(), "operator")


def test_a_viewer_signs_in_and_sees_each_empty_page_in_both_languages(served, page):
    sign_in(page, "wrong")
    expect(page.get_by_role("alert")).to_be_visible()
    sign_in(page, served.new_key(unique(), "viewer"))
    for name, words in {
        "Tasks": "No tasks yet",
        "Batches": "No batches yet",
        "Workflow runs": "No workflow runs yet",
        "Goals": "No goals yet",
        "Workers": "This page cannot be shown",
        "Models": "model/echo",
        "Limits": "No limits",
        "Usage": "No model calls yet",
        "Overview": "No task has succeeded yet",
    }.items():
        page.locator("nav").get_by_role("link", name=name).click()
        expect(page.locator("main")).to_contain_text(words)
    press(page, "中文")
    expect(page.locator("main")).to_contain_text("队列长度")
    press(page, "退出")
    expect(page.get_by_label("API 密钥")).to_be_visible()


def test_a_file_of_prompts_becomes_answers_and_its_html_stays_text(page, key, tmp_path):
    (tmp_path / "<i>in.csv").write_text(f"id,text\n1,{HTML}\n2,你好\n", encoding="utf-8")
    sign_in(page, key, "#/upload?model=echo")
    page.get_by_label("File").set_input_files(tmp_path / "<i>in.csv")
    press(page, "Start batch")
    expect(page.get_by_role("alert")).to_contain_text("prompt")
    page.get_by_label("Prompt template").fill("<b>Say</b>\n{text}")
    press(page, "Start batch")
    shows_state(page, "succeeded")
    expect(page.get_by_role("heading", level=1)).to_have_text("<i>in.csv")
    expect(page.locator("tbody tr").first).to_contain_text(HTML)
    expect(page.locator(".tile").last).to_have_text("Cost14")
    assert page.locator("main :is(img, script, b, i)").count() == 0
    with page.expect_download() as download:
        press(page, "CSV")
    with download.value.path().open(encoding="utf-8-sig", newline="") as file:
        assert [row["result"] for row in csv.DictReader(file)] == [f"<b>Say</b>\n{HTML}", "<b>Say</b>\n你好"]
    page.locator("tbody a").first.click()
    expect(page.locator("pre")).to_have_text(f"<b>Say</b>\n{HTML}")
    page.locator("nav").get_by_role("link", name="Overview").click()
    expect(page.locator(".tile").nth(2)).to_have_text("Succeeded2")


def test_errors_are_grouped_by_cause_and_replayed(served, page, key):
    http = served.client(key)
    batch = ok(
        http.post("/batches", json={"handler": "second_time", "rows": [{"name": f"r{n}"} for n in range(3)]}), 201
    )
    sign_in(page, key, f"#/batches/{batch['id']}")
    shows_state(page, "failed")
    groups = page.locator("section", has_text="Errors by cause").locator("tbody tr")
    expect(groups).to_have_text([re.compile(r"^3ValueError: <b>no luck</b> for r")])
    press(page, "Replay failed rows")
    shows_state(page, "succeeded")


def test_a_task_says_why_it_waits_and_follows_its_stream(served, page, key):
    http = served.client(key)
    task = submit(http, "score", delay_s=3600)
    finished(http, f"/tasks/{submit(http, 'score')}")
    sign_in(page, key, "#/tasks")
    expect(page.locator("tbody tr")).to_have_count(2)
    page.get_by_label("State").select_option("pending")
    expect(page.locator("tbody tr")).to_have_count(1)
    with page.expect_response(f"**/tasks/{task}/updates") as stream:
        page.get_by_role("link", name=task).click()
    assert stream.value.status == 200
    expect(page.locator("main")).to_contain_text(ok(http.get(f"/tasks/{task}/why"))["detail"][:10])
    ok(http.post(f"/tasks/{task}/cancel", json={"reason": HTML}))
    shows_state(page, "cancelled")
    expect(page.locator("tbody tr").last).to_contain_text(HTML)


def test_a_run_is_approved_and_retried(served, page, key):
    steps = [
        {"id": "review", "wait_for": {"event": "approval", "filter": "event.data.run == run.id"}},
        {"id": "publish", "handler": "second_time", "args": {"name": unique()}, "depends_on": ["review"]},
    ]
    run = ok(served.client(key).post("/runs", json={"definition": {"name": "article", "steps": steps}}), 201)
    sign_in(page, key, f"#/runs/{run['id']}")
    expect(page.locator(".graph .state")).to_have_text(["waiting", "pending"])
    press(page, "Approve")
    shows_state(page, "failed")
    press(page, "Retry")
    shows_state(page, "succeeded")
    expect(page.locator(".timeline [data-state=succeeded]")).to_have_count(2)
    page.locator("tbody a").last.click()
    expect(page.locator("main")).to_contain_text(f'"large": {2**60 + 1}')


def test_a_goal_shows_its_curve(served, page, key):
    goal = {"desc": HTML, "metric": "result.score", "cadence_s": 3600, "strategies": [{"actions": ["score"]}]}
    ok(served.client(key).post("/goals", json=goal), 201)
    sign_in(page, key, "#/goals")
    page.get_by_role("link", name=HTML).click()
    expect(page.locator(".legend").first).to_have_text("Latest7")
    press(page, "Pause")
    shows_state(page, "paused")
