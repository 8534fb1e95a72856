"""Choose the sheets of a workbook to read."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InputError
from wsaios.kernel.message import ANY_VALUE, option
from wsaios.tables.formats.rows import Findings
from wsaios.tables.options import ALL_SHEETS


class Rank(NamedTuple):
    """How well a sheet suits the caller. A greater one is better."""

    is_visible: bool
    has_data: bool
    wanted_columns: int


def choose_sheets(
    names: Sequence[str],
    given: str | None,
    rank_of: Callable[[str], Rank],
    source: str,
    findings: Findings,
    *,
    wants_columns: bool,
) -> list[str]:
    """Return the `given` sheet, or else the first with the best rank, or for `ALL_SHEETS` all with that rank.

    Raises:
        InputError: the sheet does not exist.
    """
    if given not in {None, ALL_SHEETS}:
        if given not in names:
            raise InputError(
                source, "", f"no sheet {given!r:.80}; give " + option("sheet") + f" one of {listed(names)}"
            )
        return [given]
    if len(names) == 1:
        return list(names)
    ranks = {name: rank_of(name) for name in names}
    best = max(ranks.values())
    alike = [name for name in names if ranks[name] == best]
    # If no sheet has a wanted column, the error about that column is more useful.
    is_tie = len(alike) > 1 and best.is_visible and best.has_data and bool(best.wanted_columns or not wants_columns)
    chosen = alike if is_tie and given == ALL_SHEETS else alike[:1]
    if is_tie and given is None:
        one = "; to read one of them, add " + option("sheet", ANY_VALUE)
        every = "; to read them as one table, add " + option("sheet", ALL_SHEETS)
        findings.ambiguities["sheet"] = f"the sheets {listed(alike)} all have the needed columns" + one + every
    if others := [name for name in names if name not in chosen]:
        read = f"read the sheet {chosen[0]!r}" if len(chosen) == 1 else f"read the sheets {listed(chosen)}"
        findings.add("sheet", f"{read}, not {listed(others)} (choose with " + option("sheet", ANY_VALUE) + ")")
    return chosen
