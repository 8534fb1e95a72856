"""How the output that a document shows is compared with the real one."""

import pytest

from tests.acceptance.docs.following import matches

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
