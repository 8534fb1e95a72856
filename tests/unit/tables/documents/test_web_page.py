"""A web page keeps its numbers apart, and is refused before it takes too much memory."""

import pytest

from tests.unit.tables.documents.reading import read
from wsaios.kernel.errors import InputError
from wsaios.tables.documents import web_page


@pytest.mark.parametrize(
    "markup, text",
    [
        ("10<sup>6</sup> and 101<sub>2</sub>", "10^6 and 101_2"),
        ("<b>10</b><sup>6</sup>", "**10**^6"),
        ("1<sup>st</sup> m<sup>2</sup> 1990<sup><a href=x>[1]</a></sup>", "1st m2 1990[1]"),
        ("<strike>30</strike>60", "~~30~~60"),
        ('<span style="text-decoration: line-through">30</span>60', "~~30~~60"),
        ('<s><span style="text-decoration:line-through">30</span></s>60', "~~30~~60"),
        ('10<span style="vertical-align:super">6</span>', "10^6"),
        ('10<sup><span style="vertical-align:super">6</span></sup>', "10^6"),
        ("<pre>10<sup>6</sup></pre>", "```\n10^6\n```"),
    ],
)
def test_raised_and_struck_out_digits_are_not_joined_to_a_number(markup, text):
    assert read("a.html", markup).text == text


def test_cells_stay_in_their_columns_beside_a_merged_one():
    rows = "<tr><th>a<th>b<th>c<tr><td rowspan=2 colspan=2>x<td>1<tr><td>2<tr><td>y<td>z<td rowspan=2>3<tr><td>v<td>w"
    lines = read("a.html", f"<table>{rows}</table>").text.replace(" ", "").splitlines()
    assert lines[2:] == ["|x||1|", "|||2|", "|y|z|3|", "|v|w|"]


def test_a_page_with_over_a_million_tags_is_refused():
    with pytest.raises(InputError, match="more than 1,000,000 tags"):
        read("a.html", "<p>a" * 1_000_001)


def test_the_attributes_that_a_page_may_have_depend_on_its_elements(monkeypatch):
    monkeypatch.setattr(web_page, "MAX_MEMORY_BYTES", web_page.MAX_MEMORY_BYTES // 1000)
    start = "<p class=a height=20 width=64 align=right style=b>1"
    assert read("a.html", f"{start}</p>" * 500).text.count("1") == 500
    with pytest.raises(InputError, match="too many tags and attributes"):
        read("a.html", start * 1000)
