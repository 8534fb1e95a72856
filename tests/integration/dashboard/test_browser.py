"""Use the dashboard in Chromium, as a user does."""

import csv
import re

import pytest

from tests.integration.service.helpers import finished, ok, submit, unique
from tests.servers.wsaios_serve import ADMIN_KEY
from tests.servers.wsaios_worker import WorkerProcess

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
        "Alerts": "This page cannot be shown",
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


def test_a_file_runs_without_a_template_and_its_notes_are_shown(page, key, tmp_path):
    (tmp_path / "in.csv").write_text("prompt,tools\nhello,search\n")
    sign_in(page, key, "#/upload")
    page.get_by_label("Model").select_option("model/echo")
    page.get_by_label("File").set_input_files(tmp_path / "in.csv")
    press(page, "Start batch")
    shows_state(page, "succeeded")
    expect(page.locator("main")).to_contain_text("the column 'tools' is not sent")


def test_a_file_of_prompts_becomes_answers_and_its_html_stays_text(page, key, tmp_path):
    (tmp_path / "<i>in.csv").write_text(f"id,text\na,{HTML}\nb,你好\n", encoding="utf-8")
    sign_in(page, key, "#/upload")
    expect(page.get_by_label("Model")).not_to_have_value(re.compile("MiniLM"))
    page.get_by_label("Model").select_option("model/echo")
    page.get_by_label("File").set_input_files(tmp_path / "<i>in.csv")
    press(page, "Start batch")
    expect(page.get_by_role("alert")).to_contain_text("prompt")
    page.get_by_label("Prompt template").fill("<b>Say</b>\n{text}")
    page.get_by_label("ID column").fill("id")
    press(page, "Start batch")
    shows_state(page, "succeeded")
    expect(page.get_by_role("heading", level=1)).to_have_text("<i>in.csv")
    expect(page.locator("tbody tr").first).to_contain_text(HTML)
    expect(page.locator(".tile").last).to_have_text("Cost14")
    assert page.locator("main :is(img, script, b, i)").count() == 0
    with page.expect_download() as download:
        press(page, "CSV")
    with download.value.path().open(encoding="utf-8-sig", newline="") as file:
        answers = [(row["input_id"], row["result"]) for row in csv.DictReader(file)]
    assert answers == [("a", f"<b>Say</b>\n{HTML}"), ("b", "<b>Say</b>\n你好")]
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


def test_a_step_links_to_its_child_run(served, page):
    ok(
        served.http.post("/workflows", json={"name": "child", "steps": [{"id": "s", "handler": "score"}]}),
        201,
    )
    parent = {"name": "parent", "steps": [{"id": "call", "workflow": "child"}]}
    run = ok(served.http.post("/runs", json={"definition": parent}), 201)
    sign_in(page, ADMIN_KEY, f"#/runs/{run['id']}")
    page.locator(".links a").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("child")
    page.locator("header").get_by_role("link", name="Workflow runs").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Workflow runs")


def test_an_alert_shows_on_every_page_until_it_resolves(served, page):
    sign_in(page, ADMIN_KEY, "#/alerts")
    expect(page.locator("main")).to_contain_text("No alert is firing")
    batch = ok(served.http.post("/batches", json={"handler": "block", "rows": [{}] * 5}), 201)
    page.locator("nav").get_by_role("link", name="Models").click()
    expect(page.locator("main")).to_contain_text("model/echo")
    expect(page.get_by_role("status")).to_contain_text("Degraded mode is on.")
    page.get_by_role("status").get_by_role("link").click()
    expect(page.locator(".alert h2")).to_have_text("Queue length · lane:narrowfiring")
    [alert] = ok(served.http.get("/alerts"))["active"]
    expect(page.locator("tbody tr").first).to_contain_text(f"{alert['actions'][0]['cause']}Still in force")
    ok(served.http.post(f"/batches/{batch['id']}/cancel", json={}))
    expect(page.get_by_role("status")).to_be_empty()
    press(page, "中文")
    expect(page.locator(".alert h2")).to_have_text("队列长度 · lane:narrow已恢复")
    expect(page.locator("main")).not_to_contain_text("仍在生效")


def test_a_model_shows_the_health_of_its_endpoint(served, page, key):
    sign_in(page, key, "#/models")
    expect(page.locator("tbody .badge")).to_have_text(["unchecked"])
    submit(served.client(key), "model/down", {"prompt": "Hello."})
    expect(page.locator("tbody .badge")).to_have_text(["unhealthy"])


def test_a_celery_worker_is_listed_and_drained(served, page):
    sign_in(page, ADMIN_KEY, "#/workers")
    expect(page.locator("main")).to_contain_text("No remote workers")
    with WorkerProcess(served.folder, "--slots", 2) as worker:
        row = page.locator("tbody tr", has_text=worker.id)
        submit(served.http, "tests.integration.alerts.site:wait_for_file", {"folder": str(served.folder)})
        expect(row).to_contain_text("activeremote1 / 2")
        press(page, "Drain")
        expect(row.locator(".badge")).to_have_text("draining")
        expect(row.get_by_role("button")).to_have_count(0)
        (served.folder / "go").touch()
        assert worker.process.wait(60) == 0


def test_a_batch_pauses_at_its_cap_and_resumes_under_a_higher_one(page, key, tmp_path):
    (tmp_path / "in.csv").write_text("prompt\n" + "".join(f"row {n}\n" for n in range(5)))
    sign_in(page, key, "#/upload")
    page.get_by_label("Model").select_option("model/echo")
    page.get_by_label("File").set_input_files(tmp_path / "in.csv")
    page.get_by_label("Token budget").fill("1")
    press(page, "Start batch")
    shows_state(page, "paused")
    expect(page.locator("section", has_text="Why it stopped")).to_contain_text("reaches its token_budget of 1")
    page.get_by_label("Token budget").fill("1000")
    press(page, "Save and resume")
    shows_state(page, "succeeded")
    page.get_by_label("With input columns").check()
    with page.expect_download() as download:
        press(page, "CSV")
    with download.value.path().open(encoding="utf-8-sig", newline="") as file:
        assert [row["prompt"] for row in csv.DictReader(file)] == [f"row {n}" for n in range(5)]
