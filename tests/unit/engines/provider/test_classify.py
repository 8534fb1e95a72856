"""Classification of the exceptions of HTTP and model clients."""

from email.message import Message
from email.utils import formatdate
from types import SimpleNamespace
from typing import Any
from urllib.error import HTTPError

import httpx
import pytest

from wsaios.engines.http.errors import StatusFailed, TooManyRequests
from wsaios.engines.invoke.failures import failure_of, response_body_of
from wsaios.engines.provider.classify import classify
from wsaios.engines.provider.retry_after import parse_retry_after
from wsaios.kernel.ports.engine import Cause


class Carrying(Exception):
    """An exception with a response, as clients of models have them."""

    def __init__(self, response: Any) -> None:
        super().__init__("refused")
        self.response = response


class Hostile(Exception):
    """One that cannot even be asked."""

    @property
    def response(self) -> Any:
        raise SystemExit(3)


class Bare(Exception):
    """An exception that has the status itself."""

    def __init__(self, told: str, **fields: Any) -> None:
        super().__init__(told)
        vars(self).update(fields)


def message(retry_after: str) -> Message:
    """Headers as the standard library has them."""
    headers = Message()
    headers["Retry-After"] = retry_after
    return headers


EMPTY = b'{"error": {"message": "You exceeded your current quota", "code": "insufficient_quota"}}'


def answer(status: int, **headers: str) -> httpx.Response:
    return httpx.Response(status, headers={name.replace("_", "-"): value for name, value in headers.items()})


@pytest.mark.parametrize(
    "error, wait_s",
    [
        (Carrying(answer(429, retry_after="7")), 7.0),
        (Carrying(answer(429, Retry_After="0.5")), 0.5),
        (Carrying(answer(429)), 0.0),
        (Carrying(answer(429, retry_after="soon")), 0.0),
        (Carrying(answer(503, retry_after="7")), 7.0),
        (Carrying(answer(503)), 0.0),
        (Carrying(answer(500, retry_after="7")), None),
        (Carrying(httpx.Response(429, headers={"retry-after": "7"}, content=EMPTY)), None),
        (Carrying(httpx.Response(429, stream=httpx.ByteStream(EMPTY))), 0.0),
        (Carrying(None), None),
        (Carrying(SimpleNamespace(status_code=429)), 0.0),
        (Carrying(answer(529)), 0.0),
        (Carrying(httpx.Response(429, json={"error": {"message": "Request too large for gpt-4o: 41234"}})), None),
        (Bare("You exceeded your current quota: exceeded_current_quota_error", status_code=429), None),
        (Bare("overloaded", status=529), 0.0),
        (Bare("a code of its own", code=7), None),
        (HTTPError("http://a", 429, "too many", message("7"), None), 7.0),
        (TooManyRequests("http://a", 429, "", 7.0), 7.0),
        (TooManyRequests("http://a", 429, "", None), 0.0),
        (StatusFailed("http://a", 503, "", None), None),
        (SystemExit(429), None),
        (Carrying(SimpleNamespace(status_code=429, headers={"retry-after": 7})), 0.0),
        (Hostile(), None),
        (ValueError("no response"), None),
        (httpx.ConnectError("nobody there"), None),
    ],
    ids=repr,
)
def test_a_refusal_is_distinguished_from_other_errors_and_nothing_is_raised(
    error: BaseException, wait_s: float | None
) -> None:
    found = classify(error)
    assert (found.wait_s if found and found.cause in {Cause.RATE_LIMIT, Cause.OVERLOAD} else None) == wait_s


def api(status, headers=None, **error):
    """An exception of a model client, which has the parsed body."""
    return Bare("an API error", status_code=status, headers=headers or {}, body={"error": error})


def aws(status, code, message=""):
    """An exception of botocore, whose response is a dict."""
    return Carrying({"Error": {"Code": code, "Message": message}, "ResponseMetadata": {"HTTPStatusCode": status}})


def wrapped(inner, link="__cause__"):
    outer = RuntimeError("the step failed")
    setattr(outer, link, inner)
    return outer


def circular():
    error = RuntimeError()
    error.__cause__ = error
    return error


@pytest.mark.parametrize(
    "error, cause",
    [
        (api(429, code="insufficient_quota", message="see /error-code#token-limit"), Cause.RATE_LIMIT),
        (api(429, code="insufficient_quota", message="Allocated quota exceeded"), Cause.RATE_LIMIT),
        (api(429, code="insufficient_quota", message="Free allocated quota exceeded."), Cause.ACCOUNT),
        (api(429, code="insufficient_quota"), Cause.ACCOUNT),
        (api(429, code="1113"), Cause.ACCOUNT),
        (api(429, code="1302", message="1113 requests"), Cause.RATE_LIMIT),
        (api(429, details={"error_code": "enforced_spend_limit_reached"}), Cause.ACCOUNT),
        (api(400, message="Your credit balance is too low"), Cause.ACCOUNT),
        (api(401, {"x-should-retry": "false"}), Cause.ACCOUNT),
        (api(403), Cause.ACCOUNT),
        (api(404, message="The model `gpt-x` does not exist."), Cause.ACCOUNT),
        (api(404, message='model "llama" not found, try pulling it first'), Cause.ACCOUNT),
        (api(404, type="not_found_error", message="model: claude-x"), Cause.ACCOUNT),
        (api(404, message="no such page"), None),
        (api(429, {"x-should-retry": "false"}), Cause.REQUEST),
        (api(500, {"x-should-retry": "false"}), Cause.REQUEST),
        (api(403, code="content_policy_violation"), Cause.REQUEST),
        (api(500, message="the request exceeds the available context size"), Cause.REQUEST),
        (api(504), Cause.OUTAGE),
        (api(200, type="overloaded_error"), Cause.OVERLOAD),
        (api(None, code="server_is_overloaded"), Cause.OVERLOAD),
        (api(200, code=429), Cause.RATE_LIMIT),
        (api(200, code="content_filter"), Cause.REQUEST),
        (api(200, type="server_error"), None),
        (aws(400, "ThrottlingException"), Cause.RATE_LIMIT),
        (aws(400, "ValidationException"), Cause.REQUEST),
        (aws(400, "ValidationException", "The provided model identifier is invalid."), Cause.ACCOUNT),
        (TimeoutError(), Cause.OUTAGE),
        (httpx.ReadTimeout("slow"), Cause.OUTAGE),
        (httpx.ConnectError("[SSL: CERTIFICATE_VERIFY_FAILED]"), Cause.ACCOUNT),
        (httpx.UnsupportedProtocol("no scheme"), None),
        (ValueError("the model is overloaded: insufficient_quota"), None),
        (wrapped(wrapped(api(401))), Cause.ACCOUNT),
        (wrapped(api(401), "__context__"), None),
        (ExceptionGroup("calls", [api(429)]), Cause.RATE_LIMIT),
        (circular(), None),
        (StatusFailed("http://a", 400, ""), None),
        (StatusFailed("http://a", 401, ""), None),
    ],
)
def test_the_cause_follows_from_the_status_the_body_and_the_headers(error, cause):
    found = classify(error)
    assert (found and found.cause) == cause


def test_google_names_the_wait_in_the_body():
    error = Bare("429", code=429, status="RESOURCE_EXHAUSTED", details={"error": {"details": [{"retryDelay": "7s"}]}})
    assert classify(error) == (Cause.RATE_LIMIT, error, 7.0)


def test_the_response_is_reported_if_the_exception_lacks_it_and_no_body_is_read() -> None:
    class Telling(Carrying):
        body = "it is in the message"

    refused = httpx.Response(
        400, content=b'{"error": "too many tokens"}' + b" " * 5000, request=httpx.Request("GET", "http://a")
    )
    with pytest.raises(httpx.HTTPStatusError) as caught:
        refused.raise_for_status()

    failure = failure_of(caught.value)

    assert failure.message.startswith("Client error '400 Bad Request'")
    assert failure.message.endswith('\nResponse body: {"error": "too many tokens"}')
    assert response_body_of(Telling(refused)) == ""
    for other in (Carrying(None), Carrying(httpx.Response(400, stream=httpx.ByteStream(b"x"))), Hostile(), KeyError(3)):
        assert response_body_of(other) == ""


@pytest.mark.parametrize(
    "value, wait_s",
    [
        (" 20 ", 20.0),
        ("9" * 400, 86_400.0),
        (formatdate(1_000_090, usegmt=True), 90.0),
        (formatdate(999_000, usegmt=True), 0.0),
        ("nan", None),
        ("-3", None),
        ("", None),
        ("Fri, 31 Dec 9999 23:59:59 -2359", 86_400.0),
    ],
)
def test_a_time_to_wait_is_a_number_or_a_date_and_at_most_a_day(value: str, wait_s: float | None) -> None:
    assert parse_retry_after(value, 1_000_000.0) == wait_s
