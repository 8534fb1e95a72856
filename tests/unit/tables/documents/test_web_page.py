"""A web page keeps its numbers apart, and is refused before it takes too much memory."""

import pytest

from tests.unit.tables.documents.reading import read
from wsaios.kernel.errors import InputError


@pytest.mark.parametrize(
    "markup, text",
    [
        ("10<sup>6</sup> and 101<sub>2</sub>", "10^6 and 101_2"),
        ("<b>10</b><sup>6</sup>", "**10**^6"),
        ("1<sup>st</sup> m<sup>2</sup> 1990<sup><a href=x>[1]</a></sup>", "1st m2 1990[1]"),
        ("<strike>30</strike>60", "~~30~~60"),
        ("<pre>10<sup>6</sup></pre>", "```\n10^6\n```"),
    ],
)
def test_raised_and_struck_out_digits_are_not_joined_to_a_number(markup, text):
    assert read("a.html", markup).text == text


@pytest.mark.parametrize("piece, reason", [("<p>a", "1,000,000 tags"), (" a=1 b=2", "2,000,000 attributes")])
def test_a_page_that_would_take_too_much_memory_is_refused(piece, reason):
    with pytest.raises(InputError, match=f"more than {reason}"):
        read("a.html", "<p" + piece * 1_000_001)
