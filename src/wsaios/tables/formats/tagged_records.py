"""Read text in which each line starts with the tag of a field, as PubMed and reference managers export it.

The values of a repeated tag are joined by semicolons.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final

from wsaios.tables.formats.header import matches
from wsaios.tables.formats.rows import Row

_NAMED: Final = re.compile(r"(\w[\w -]{0,30}):(?:\s+|$)")
_STYLES: Final = (
    re.compile(r"(?=.{4}-)([A-Z][A-Z0-9]{1,3}) *-(?:\s+|$)"),  # PubMed and RIS
    re.compile(r"([A-Z][A-Z0-9])(?: |$)(?!\s*-)"),  # Web of Science
    re.compile(r"(%\S) "),  # EndNote
    _NAMED,
)
_FIRST_TAGS: Final = frozenset({"PMID", "TY", "FN", "PT", "%0"})
_NO_FIELDS: Final = frozenset({"FN", "VR", "ER", "EF"})
"""The tags that start and end a file or a record."""
_NAMES_OF_A_LINE: Final = frozenset({"text", "prompt", "line"})


def tag_style(lines: Sequence[str], wanted: Collection[str], *, is_certain: bool = False) -> re.Pattern[str] | None:
    """Return the pattern of the tags in these first lines, or None if they are to be read as something else.

    Unless the format `is_certain`, a wanted column must be a tag, or the file must start as a known export does.
    """
    filled = [line.rstrip() for line in lines if line[:1].strip()]
    for style in _STYLES:
        tags = [match[1] for line in filled if (match := style.match(line))]
        if len(tags) * 2 <= len(filled) or len(set(tags)) < 2:  # noqa: PLR2004 - a record has several fields
            continue
        wants_lines = bool(wanted) and _NAMES_OF_A_LINE.issuperset(wanted)
        if is_certain or (not wants_lines and (matches(tags, wanted) or tags[0] in _FIRST_TAGS)):
            return style
    return None


def tagged_rows(lines: Iterable[str], style: re.Pattern[str], columns: Iterable[str] = ()) -> Iterator[Row]:
    """Yield a row for each record, with "" in those of the `columns` that it lacks.

    A line without a tag continues the value before it. The values of a repeated tag are joined by semicolons.
    """
    blank = dict.fromkeys(columns, "")
    record: dict[str, list[str]] = {}
    first_tag = tag = ""
    number = start = 0
    is_after_gap = False
    for line, text in enumerate(lines, 1):
        match = style.match(text := text.rstrip().lstrip("\ufeff"))
        if match is None:
            if text and tag in record:
                record[tag].append(f" {text.lstrip()}")
        elif match[1] in _NO_FIELDS:
            tag = ""
        else:
            is_next = (match[1] == first_tag != tag) or (is_after_gap and match[1] in record)
            if record and is_next:
                number += 1
                yield Row(number, start, blank | _joined(record))
                record = {}
            tag = match[1]
            start = start if record else line
            first_tag = first_tag or tag
            record.setdefault(tag, []).append(("; " if record[tag] else "") + text[match.end() :])
        is_after_gap = not text
    if record:
        yield Row(number + 1, start, blank | _joined(record))


def _joined(record: dict[str, list[str]]) -> dict[str, str]:
    return {tag: "".join(parts).strip() for tag, parts in record.items()}
