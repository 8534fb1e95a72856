import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from wsaios.definitions.callbacks import MAX_RESULT_BYTES, address, call_back
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.events import Closed
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Body, Outcome

NOW_US = 1_800_000_000_000_000
NO_ADDRESSES = (
    *("", "example.org", "ftp://example.org", "https://", "https:///private", "https://a b", "https://a/\nprivate"),
    *("https://a:private", "https://[private", "https://a/ä", "https://a/" + "private" * 999, None, 5, b"https://a"),
)


def closed(url: str, result: bytes = b"1") -> Closed:
    body = Body(NOW_US, callback=url)
    return Closed(Outcome(7, 1, 1, State.SUCCEEDED, 1, NOW_US, 0, None, 0, len(result), None, body), result, "work")


@pytest.mark.parametrize("url", ["https://example.org", "http://user:word@[2001:db8::1]:8080/a?b=c#d", "https://a/%20"])
def test_addresses_that_can_be_called(url: str) -> None:
    assert address("callback", url) == url


@pytest.mark.parametrize("url", NO_ADDRESSES)
def test_what_is_no_address_is_refused_without_repeating_it(url: object) -> None:
    with pytest.raises(InvalidInput, match=r"^callback: must be an http") as refused:
        address("callback", url)
    assert "private" not in str(refused.value)


@given(st.text())
def test_a_call_can_be_made_of_whatever_the_ledger_holds(url: str) -> None:
    new = call_back(closed(url), "acme", NOW_US)
    assert (new.tenant, new.callback) == ("acme", "")
    assert len(new.concurrency_key) <= 200
    assert new.concurrency_key.isprintable()


def test_calls_to_one_host_share_a_key_and_others_do_not() -> None:
    urls = ("https://a/1", "https://u:p@A/2?x", "http://a/1", "https://a:8443/1", "https://b/1")
    keys = [call_back(closed(url), "acme", NOW_US).concurrency_key for url in urls]
    assert len(set(keys[:4])) == 1
    assert keys[4] != keys[0]


@pytest.mark.parametrize("more", [0, 1])
def test_only_a_small_result_is_sent_along(more: int) -> None:
    result = b'"' + b"x" * (MAX_RESULT_BYTES - 2 + more) + b'"'
    new = call_back(closed("https://a", result), "acme", NOW_US)
    data = msgspec.json.decode(msgspec.json.decode(new.payload)["body"])["data"]
    assert ("result" in data) is not more
