"""How a goal's page shows scores of 0 or 1, and those that are left out, in Chromium."""

import re

import pytest

from tests.integration.server.dashboard.pages import CHINESE, expect, press, sign_in
from tests.integration.server.service.helpers import ok
from tests.polling import until
from tests.servers.wsaios_serve import ADMIN_KEY, Served

pytestmark = [pytest.mark.slow, pytest.mark.regression]


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with Served(
        tmp_path_factory.mktemp("site"), "--app", "tests.integration.server.dashboard.click_site:scheduler"
    ) as server:
        until(lambda: ok(server.http.get("/goals"))["items"][0]["cycles"] == 220)
        yield server


@pytest.mark.parametrize("language", ["en", "zh"])
@pytest.mark.regression
def test_the_page_says_which_scores_it_uses_and_draws_their_running_mean(served, page, tmp_path, language):
    def t(text, *values):
        return (CHINESE[text] if language == "zh" else text).format(*values)

    path = f"/goals/{ok(served.http.get('/goals'))['items'][0]['id']}"
    ok(served.http.patch(path, json={"sampler": "bandit"}))
    sign_in(page, ADMIN_KEY, f"#{path}")
    main = page.locator("main")
    expect(main).to_contain_text("More clicks")
    if language == "zh":
        press(page, "中文")
    expect(main).to_contain_text(t("{0} of {1} stored", 200, 220))
    expect(main).to_contain_text("thompson")
    expect(page.locator(".parameter tbody tr")).to_contain_text(
        [
            re.compile(t("{0} to {1}", r"0\.19[45]\d+", r"0\.31[34]\d+")),
            t("Old scores left out: {0}", 20),
            t("No score yet"),
        ]
    )
    expect(page.locator(".columns h2").first).to_have_text(t("Running mean of the metric"))
    expect(page.locator(".legend b").first).to_have_text("0.25")
    page.screenshot(path=tmp_path / "goal.png", full_page=True)

    ok(served.http.patch(path, json={"sampler": "thompson"}))
    expect(main).to_contain_text(t("{0} of {1} stored", 220, 220))
    expect(main).not_to_contain_text("thompson")
