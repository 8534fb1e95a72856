"""One server and one Chromium for the module. Any script error or policy violation fails the test."""

import shutil

import pytest

from tests.servers.postgres import lacking
from tests.servers.wsaios_serve import Served

OFFLINE = [
    "--disable-background-networking",
    "--disable-component-update",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with Served(tmp_path_factory.mktemp("served"), "--app", "tests.integration.dashboard.app:scheduler") as server:
        yield server
    assert "Traceback" not in server.output, server.output


@pytest.fixture(scope="module")
def browser():
    from playwright.sync_api import expect, sync_playwright  # noqa: PLC0415  # slow to import

    program = shutil.which("chromium")
    if program is None:
        lacking("Chromium is not installed; run tools/chromium.sh")
    expect.set_options(timeout=45_000)
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=program, args=OFFLINE)


@pytest.fixture
def page(browser, served):
    faults, addresses = [], []
    with browser.new_context(base_url=f"{served.url}/ui/", locale="en-US") as context:
        page = context.new_page()
        page.set_default_timeout(45_000)
        page.on("pageerror", lambda error: faults.append(str(error)))
        page.on("console", lambda message: message.type == "error" and faults.append(message.text))
        page.on("request", lambda request: addresses.append(request.url))
        page.on("dialog", lambda dialog: dialog.accept())
        yield page
    assert [each for each in faults if not each.startswith("Failed to load resource")] == []
    assert all(each.removeprefix("blob:").startswith(served.url) for each in addresses)
