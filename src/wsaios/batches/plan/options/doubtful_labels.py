"""Find the labels of a table of examples that its author probably did not mean."""

import re
import unicodedata
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations
from typing import Final

from wsaios.batches.trial.values import items_of
from wsaios.definitions.labels import find_labels, folded_label
from wsaios.kernel.codec.text import common_prefix, listed
from wsaios.kernel.message import option
from wsaios.kernel.reports.views import amount
from wsaios.tables.formats.header import folded

_MISSING_VALUE: Final = re.compile(r"NA|<NA>|NaN|nan|NULL|\\N|#N/A|#(DIV/0|NUM|REF|VALUE)!|#NAME\?")
"""What R, pandas, databases and spreadsheets write into a cell that has no value."""
_ORDINALS: Final = re.compile(r"(?:(?<!\w)-)?\d+|(?<=[ _-])(?:[a-z]|[ivx]+)[-+]?$")
"""What tells apart the labels of a series, such as ``level 2``, ``-1`` and ``type b``."""
_MAX_RARE_EXAMPLES: Final = 5
_TIMES_AS_COMMON: Final = 3
_MAX_COMMON_LABELS: Final = 200
"""Each rare label is compared with only so many, because a table may have thousands of both."""
_MIN_CHARS_FOR_TYPO: Final = 4
_MIN_CHARS_FOR_TWO_TYPOS: Final = 8


def label_warnings(counts: Mapping[str, int], source: str) -> Iterator[str]:
    """Yield a warning for each label that looks like an empty cell, a typo or two labels. `counts` are its examples."""
    by_count = sorted(counts, key=counts.__getitem__, reverse=True)
    common = [label for label in by_count[:_MAX_COMMON_LABELS] if counts[label] >= _TIMES_AS_COMMON]
    by_form = {folded_label(label): label for label in counts}
    commonest_of_width = {_half_width(label): label for label in reversed(by_count)}
    keep = ", or else list the labels in " + option("labels")
    for label, count in counts.items():
        problem = f"warning: {label!r} is the label of {amount(count, 'example')} in {source}"
        if _MISSING_VALUE.fullmatch(label):
            yield f"{problem}; empty those cells if they have no label" + keep
        elif (twin := commonest_of_width[_half_width(label)]) != label:
            yield f"{problem}, and is {twin!r} in other characters; correct those cells" + keep
        elif count <= _MAX_RARE_EXAMPLES:
            commoner = [other for other in common if counts[other] >= _TIMES_AS_COMMON * count]
            if meant := next((other for other in commoner if _is_typo(label, other)), None):
                yield f"{problem}, and looks like {meant!r} mistyped; correct those cells" + keep
            elif (parts := _labels_within(label, by_form)) and not set(parts).isdisjoint(commoner):
                yield f"{problem}, and looks like the labels {listed(parts)}; give each row one of them" + keep


def _half_width(label: str) -> str:
    """Return a label's `folded_label` without the full-width letters and digits of East Asian keyboards."""
    return folded_label(unicodedata.normalize("NFKC", label))


def _labels_within(label: str, by_form: Mapping[str, str]) -> list[str]:
    """Return the other labels of which a label is a list, if any. `by_form` has each label by its `folded_label`."""
    # Splitting only at semicolons comes first, since the other labels may contain a comma.
    for parts in (items_of(label).values, find_labels(label, ())):
        forms = [folded_label(str(part)) for part in parts]
        if len(forms) > 1 and all(form in by_form for form in forms):
            return [by_form[form] for form in forms]
    return []


def _is_typo(typed: str, meant: str) -> bool:
    if _ORDINALS.findall(typed.lower()) != _ORDINALS.findall(meant.lower()):
        return False
    typed = folded(typed)
    meant = folded(meant)
    length = max(len(typed), len(meant))
    if length < _MIN_CHARS_FOR_TYPO:
        return sorted(typed) == sorted(meant) and typed[:1] == meant[:1]
    # Opposites such as "internal" and "external" differ in their first letters, which typos rarely do.
    may_have_two = length >= _MIN_CHARS_FOR_TWO_TYPOS and typed[:1] == meant[:1]
    return _within_edits(typed, meant, 2 if may_have_two else 1)


def _within_edits(one: str, other: str, edits: int) -> bool:
    """Return whether so many edits make two texts equal. An edit adds, drops or replaces a character, or swaps two."""
    if one == other:
        return True
    if not edits or abs(len(one) - len(other)) > edits:
        return False
    start = len(common_prefix(one, other))
    one = one[start:]
    other = other[start:]
    rests = [(one[1:], other), (one, other[1:]), (one[1:], other[1:])]
    if one[:2] == other[1::-1]:
        rests.append((one[2:], other[2:]))
    return any(_within_edits(*rest, edits - 1) for rest in rests)


def cut_label_warnings(cells: Sequence[str], source: str) -> Iterator[str]:
    """Yield a warning if cells with several labels seem to have been split inside a label, as at its comma.

    In a table that has semicolons between labels, a piece that never stands alone shows that. In any other, so do two
    pieces that occur repeatedly, and never apart.
    """
    items_by_cell = [[str(item) for item in items_of(cell).values] for cell in cells]
    has_semicolons = any(len(items) > 1 for items in items_by_cell)
    whole = {item for items in items_by_cell for item in items}
    rows_of = defaultdict[str, set[int]](set)
    for row, cell in enumerate(cells):
        for label in find_labels(cell, ()):
            rows_of[label].add(row)

    def is_cut(item: str) -> bool:
        pieces = find_labels(item, ())
        if item in rows_of or len(pieces) <= 1:
            return False
        if has_semicolons:
            return not whole.issuperset(pieces)
        repeated = [rows_of[piece] for piece in pieces if len(rows_of[piece]) > 1]
        return any(rows == other_rows for rows, other_rows in combinations(repeated, 2))

    if cut := sorted(filter(is_cut, whole)):
        problem = f"in {source}, a comma, a slash or 'and' also separates labels, which cuts apart {listed(cut)}"
        yield f"warning: {problem}; to keep such labels whole, list all labels in " + option("labels_file")
