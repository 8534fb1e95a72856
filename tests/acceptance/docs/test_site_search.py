"""Build the manual's site, and use its search and its redirects in Chromium."""

import re
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.integration.dashboard.conftest import OFFLINE
from tests.servers.postgres import lacking
from tools.site_redirects import MOVED

pytestmark = pytest.mark.slow
FIRST_PAGES = {
    "budget": "/docs/how-to/set-a-budget.html",
    "labels": "/docs/how-to/label-rows.html",
    "classify": "/docs/tutorials/label-a-spreadsheet.html",
    "accuracy": "/docs/how-to/measure-accuracy.html",
    "Windows": "/docs/how-to/run-on-windows.html",
}


def test_the_search_puts_the_right_page_first_and_moved_pages_redirect(tmp_path):
    from playwright.sync_api import sync_playwright  # noqa: PLC0415  # slow to import

    program = shutil.which("chromium")
    if program is None:
        lacking("Chromium is not installed; run tools/apt_install.sh chromium")
    build = [sys.executable, "-m", "mkdocs", "build", "--quiet", "--site-dir", tmp_path]
    subprocess.run(build, cwd=Path(__file__).parents[3], check=True)
    found = {}
    with sync_playwright() as playwright:
        context = playwright.chromium.launch(executable_path=program, args=OFFLINE).new_context()
        context.route("**/*", lambda route: route.fulfill(path=f"{tmp_path}{urlsplit(route.request.url).path}"))
        page = context.new_page()
        for word in FIRST_PAGES:
            page.goto(f"http://site.test/index.html?q={word}")
            found[word] = urlsplit(page.locator(".md-search-result__link").first.get_attribute("href")).path
        page.goto("http://site.test/docs/how-to/run-copies.html", wait_until="commit")
        page.wait_for_url("http://site.test/docs/how-to/run-workers.html")
    assert found == FIRST_PAGES
    for old_path in MOVED:
        redirect = (tmp_path / old_path).with_suffix(".html")
        url = re.search(r'url=(.+)"', redirect.read_text(encoding="utf-8"))[1]
        assert "<article" in (redirect.parent / url).read_text(encoding="utf-8"), old_path
