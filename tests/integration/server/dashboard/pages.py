"""Actions and checks on the dashboard's pages in a browser."""

import re
from contextlib import contextmanager

from wsaios.server.dashboard.files import FOLDER

CHINESE = dict(re.findall(r'^  "(.+)": "(.+)",$', (FOLDER / "lib/chinese.js").read_text("utf-8"), re.MULTILINE))
HTML = "<img src=x onerror=alert(1)><script>alert(2)</script>"
ENGLISH = re.compile(r"[a-z]+ [a-z]+ [a-z]+")
LOSE_RESPONSE = """(ending) => {
  const send = fetch;
  window.fetch = async (url, options) => {
    if (!options.method || !String(url).endsWith(ending)) return send(url, options);
    window.fetch = send;
    const response = await send(url, options);
    if (!response.ok || !options.headers["Idempotency-Key"]) console.error(`${url}: no key, or ${response.status}`);
    throw new TypeError("the response is lost");
  };
}"""

HOLD_READS = """() => {
  const send = fetch;
  const { promise, resolve } = Promise.withResolvers();
  window.releaseReads = resolve;
  window.fetch = async (url, options) => {
    if (!options.method) await promise;
    return send(url, options);
  };
}"""


@contextmanager
def held_reads(page):
    """Keep the page from seeing what changes meanwhile."""
    page.evaluate(HOLD_READS)
    yield
    page.evaluate("releaseReads()")


def lose_response(page, ending):
    """Let the next change to this address reach the server, and fail in the page. `page.route` would drop its files."""
    page.evaluate(LOSE_RESPONSE, ending)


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


def open_form(page, key, *, chinese=False):
    """Open the form for a new batch, as `open_page` does."""
    return open_page(page, key, "#/upload", chinese=chinese, shows="form.new-batch")


def open_page(page, key, address, *, chinese=False, shows="main h1"):
    """Sign in at an address, and return the function that translates the page's words."""
    sign_in(page, key, address)
    expect(page.locator(shows)).to_be_visible()
    if chinese:
        press(page, "中文")
    return lambda text, *values: (CHINESE[text] if chinese else text).format(*values)
