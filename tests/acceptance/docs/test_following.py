"""How a document is followed, and how the output that it shows is compared with the real one."""

import pytest

from tests.acceptance.docs.documents import ENGLISH, Block
from tests.acceptance.docs.following import follow, matches

PRINTED = "$ first\none\ntwo (2)\nthree\n$ second\nfour\n"


@pytest.mark.parametrize(
    "shown",
    [
        PRINTED,
        "$ first\n...\n$ second\nfour",
        "$ first\n...\ntwo (2)\n...\n$ second\n...\nfour",
        "$ first\none\ntwo ...\nt...e\n$ second\nfour",
    ],
)
def test_an_ellipsis_stands_for_any_lines_or_for_part_of_one(shown):
    assert matches(shown, PRINTED)


@pytest.mark.parametrize(
    "shown",
    [
        "$ first\none\nthree\n$ second\nfour",
        "$ first\n...\ntwo (3)\n...\n$ second\nfour",
        "$ first\n...\nthree\n...\none\n$ second\nfour",
        "$ first\none...three\n$ second\nfour",
        "$ first\n...\nfour",
    ],
)
def test_the_lines_that_are_shown_must_be_printed_in_order_by_their_own_command(shown):
    assert not matches(shown, PRINTED)


def console(line, text):
    return Block(ENGLISH, line, "console", frozenset({"runnable"}), "", text)


@pytest.mark.slow
def test_a_page_with_a_service_may_call_only_the_addresses_that_the_service_printed(tmp_path):
    page = [
        console(1, "$ wsaios serve\nserving wsaios.db on http://127.0.0.1:8420 ...\n"),
        console(2, "$ echo 127.0.0.1:8420\n127.0.0.1:8420\n"),
        console(3, "$ echo 127.0.0.1:9420\n127.0.0.1:9420\n"),
    ]
    outcomes = follow(page, tmp_path)
    started = next(outcomes)
    address = next(outcomes).found.splitlines()[-1]
    assert address != "127.0.0.1:8420"
    assert f"http://{address} " in started.found
    with pytest.raises(AssertionError, match=r"did not print .*9420"):
        next(outcomes)
