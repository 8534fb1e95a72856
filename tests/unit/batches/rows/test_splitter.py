"""Where a long text is cut, and that the ledger's parts give it back."""

import random
from itertools import accumulate

import msgspec
import pytest

from wsaios.batches.results.joined_parts import JoinFindings, joined_pages, merge_values
from wsaios.batches.rows.reader import RowSelection
from wsaios.batches.rows.splitter import Splitter, cut
from wsaios.batches.rows.stored_parts import StoredSplit
from wsaios.definitions.schema_types import label_lists
from wsaios.definitions.template import template_of
from wsaios.kernel.reports.views import RowResult
from wsaios.tables.formats.rows import Row

PIECES = ["word", " ", ". ", ".\n", "\r\n", "\n\n", "合同", "。", "。”", "😀", "\u3000", "x" * 150, " " * 350]


def random_text(rng):
    return "".join(rng.choices(rng.sample(PIECES, rng.randint(1, 6)), k=rng.randint(0, 120)))


@pytest.mark.parametrize("split_at", [None, r"\n\n", "\n", ". ", "。", r"\nword", "(absent"])
def test_the_parts_are_the_text_and_none_is_too_long(split_at):
    rng = random.Random(1)
    for _ in range(200):
        text = random_text(rng)
        size = rng.randint(100, 400)
        parts = cut(text, size, split_at)
        assert "".join(parts) == text
        assert max(map(len, parts)) <= size
        if split_at in {None, "(absent"}:
            assert all(len(part) > size // 2 for part in parts[:-1])
            assert parts == cut(text, size)


@pytest.mark.parametrize(
    "split_at, record",
    [
        (r"\n\n", "{}\n\n"),
        ("\n\n", "{}\r\n\r\n"),
        (r"\r\n\r\n", "{}\n\n"),
        (r"\n## ", "## {}\r\n"),
        ("[*]", "{}[*]"),
        (r"\\newpage", r"{}\newpage"),
    ],
)
def test_a_record_that_fits_into_a_part_is_never_cut(split_at, record):
    rng = random.Random(3)
    for _ in range(30):
        records = [record.format("<" + "Why?\n" * rng.randint(0, 38) + ">") for _ in range(20)]
        parts = cut("".join(records), 200, split_at)
        assert set(accumulate(map(len, parts))) <= set(accumulate(map(len, records)))


async def test_stored_parts_give_back_their_rows_across_pages():
    rng = random.Random(2)
    rows = [Row(number, 0, {"text": random_text(rng), "other": number}) for number in range(1, 80)]
    parts = list(Splitter(100, template_of("{text}"), RowSelection("in", "jsonl")).parts(rows))
    encode = msgspec.json.encode
    stored = [
        RowResult(position, "", "succeeded", encode(part.values["text"]), None, arguments=encode(part.values))
        for position, part in enumerate(parts, 1)
    ]

    async def ask(request):
        return stored[request.after : request.after + 7]

    split = StoredSplit(len(rows), ["text"], gives_passages=False, has_schema=False, label_lists=[])
    joined = [row async for page in joined_pages(ask, 1, split) for row in page]
    assert [msgspec.json.decode(row.arguments) for row in joined] == [row.values for row in rows]
    assert [msgspec.json.decode(row.result).strip() for row in joined] == [row.values["text"].strip() for row in rows]
    assert sum("other" in part.values for part in parts) == len(rows)


@pytest.mark.parametrize(
    "pattern, ending, lengths",
    [
        ("Clause {}. It\nends here.\r\n", ".\r\n", [200, 128, 104, 182, 86]),
        ("Item {}. More\n", "\n", [172, 182, 154, 192]),
        ('He said "{} words." ', '." ', [133, 177, 160, 140, 90]),
        ("第{}条“不变。”", "。”", [188, 189, 117, 135, 71]),
        ("第{}条。不变。\n", "。\n", [107, 108, 117, 171, 197]),
        ("word{} ", " ", [144, 161, 140, 105, 150]),
        ("{}", "", [160, 161, 143, 118, 118]),
    ],
)
def test_the_cuts_never_move_because_users_would_pay_again(pattern, ending, lengths):
    parts = cut("".join(map(pattern.format, range(400)))[:700], 200)
    assert list(map(len, parts)) == lengths
    assert all(part.endswith(ending) for part in parts[:-1])


@pytest.mark.parametrize(
    "values, merged, conflicts",
    [
        ([None, " ", "a", "a"], "a", []),
        ([0, None, 5, 0], 0, ["result: 0 | 5"]),
        ([1, 1.0], 1, []),
        ([None, False, True], True, []),
        ([None, False], False, []),
        ([None, []], [], []),
        ([["a"], None, ["a", "b"]], ["a", "a", "b"], []),
        ([{"tags": ["a"]}, {"tags": ["b", "a"]}], {"tags": ["a", "b"]}, []),
        ([{"by": {"name": "A"}}, {"by": {"name": "B", "age": 3}}], {"by": {"name": "A", "age": 3}}, ["by.name: A | B"]),
    ],
)
def test_values_are_merged_by_their_kind(values, merged, conflicts):
    tags = {"anyOf": [{"type": "array", "items": {"$ref": "#/$defs/tag"}}, {"type": "null"}]}
    schema = {"properties": {"tags": tags}, "$defs": {"tag": {"enum": ["a", "b"]}}}
    noted = JoinFindings()
    assert merge_values(values, label_lists(schema), noted) == merged
    assert noted.conflicts == conflicts


@pytest.mark.parametrize(
    "lists, repeats",
    [([["a"], ["b", "a"]], True), ([["a", "a"], ["b"]], False), ([[{"x": 1, "y": 2}], [{"y": 2, "x": 1}]], True)],
)
def test_an_item_from_several_parts_is_noted_and_kept(lists, repeats):
    noted = JoinFindings()
    assert merge_values([{"items": items} for items in lists], [], noted) == {"items": lists[0] + lists[1]}
    assert noted.repeats is repeats
